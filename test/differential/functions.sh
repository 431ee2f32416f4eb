# shellcheck shell=sh
# What sequences use besides `docker`. They run as root in an empty directory, with DOCKER_HOST set to an engine for tests.
export LC_ALL=C

# Once for each engine: the image `base`, and the networks `four` and `dual`.
prepare_engine() (
  set -e
  mkdir image && cd image
  mkdir -p bin etc tmp data site/uploads app/releases/7 home/app
  cp /bin/busybox bin
  for name in sh httpd; do ln -s busybox bin/$name; done
  printf 'root:x:0:0::/:/bin/sh\nnobody:x:65534:65534::/:/bin/sh\napp:x:1200:1300::/home/app:/bin/sh\n' >etc/passwd
  printf 'root:x:0:\nnogroup:x:65534:\napp:x:1300:\nstaff:x:50:app\n' >etc/group
  for file in data/db site/index site/uploads/one app/env app/releases/env app/lib.1.2 app/conf; do echo "image $file" >$file; done
  ln -s lib.1.2 app/lib.1; ln -s lib.1 app/lib; ln -s releases/7 app/current; ln -s ../env app/releases/7/env
  ln -s /data app/storage; ln -s ../../../site app/up; ln -s /nowhere app/dangling
  chown -R 1200:1300 data home/app; chmod 750 data; chmod 1777 tmp
  tar -c . | docker import -c 'CMD ["httpd","-f","-h","/etc"]' -c 'ENV PATH=/bin' -c 'STOPSIGNAL KILL' - base
  docker network create --label keep --subnet 10.201.0.0/24 four
  docker network create --label keep --subnet 10.202.0.0/24 --ipv6 --subnet fd00:202::/64 dual
)

# Once for each sequence: sources of bind mounts in `host`, and of copies in `in`.
prepare_files() {
  mkdir -p host/dir/sub in/data in/site/uploads in/app
  for file in host/file host/dir/db host/dir/sub/deep in/file in/data/db in/site/index in/site/uploads/two in/app/conf; do
    echo "$file" >$file
  done
  ln -s /app host/dir/link; ln -s file in/link; ln in/data/db in/data/same
  chown -R 21:22 in/file in/site host/dir; chmod 750 in/file in/site
}

# Types, modes, owners, link targets and contents. It is text, since it runs in containers too.
LIST='find "$@" -exec stat -c "%N %A %u:%g" {} + | sort; find "$@" -type f -exec md5sum {} + | sort -k 2'
TREES='app data home new nowhere site tmp'

list() { busybox sh -c "$LIST" sh "$@"; }

# `docker cp` to a path below `out`, and what has arrived.
copy_out() {
  rm -rf out; mkdir out
  docker cp "$@" && list out
}

exported() {
  rm -rf out; mkdir out
  docker export "$1" >out.tar && tar --numeric-owner --exclude bin --exclude dev --exclude etc --exclude proc --exclude sys --exclude .dockerenv -C out -xf out.tar && list out/*
}

changes() { docker diff "$1" >out.txt && sort out.txt; }

# What a container sees: files, mounts, addresses, routes, sysctls, limits, and its own user.
inside() {
  docker exec -u 0 -w / "$1" sh -c "set -- $TREES; $LIST"'
    awk "\$5 !~ /^.(proc|sys|dev)/ { print \"mount\", \$5, substr(\$6, 1, 2) }" /proc/self/mountinfo | sort
    grep -E "^(Uid|Gid|Groups|CapEff|NoNewPrivs)" /proc/1/status
    ip -o addr | awk "!/fe80/ { print \"address\", \$4 }" | sort
    { ip route; ip -6 route; } | awk "/^default/ { print \"gateway\", \$3 }"
    awk "/localhost|extra/ { print \"hosts\", \$1, \$2 }" /etc/hosts | sort
    cd /proc/sys; grep . net/core/somaxconn net/ipv4/conf/eth0/arp_ignore net/ipv4/ip_unprivileged_port_start kernel/msgmax
    cd /sys/fs/cgroup; grep . pids.max memory.max cpu.max pids/pids.max memory/memory.limit_in_bytes cpu/cpu.cfs_quota_us
    true'
}

# Whether a container reaches the web server of another one by name.
reach() { docker exec "$1" sh -c "timeout 3 wget -qO /dev/null http://$2/group || exit 1"; }

# The published ports, and whether those of the web server answer on IPv4. Chosen numbers are counted from 1.
ports() {
  docker port "$1" >out.txt || return
  sort out.txt | awk -F: -v OFS=: '$NF > 32000 { key = substr($1, 1, 6) $NF; $NF = "chosen " (n[key] ? n[key] : n[key] = ++count) } 1'
  sort out.txt | sed -n 's/0\.0\.0\.0/127.0.0.1/; s/^80.tcp -> 127/127/p' | while read -r address; do
    timeout 3 busybox wget -Y off -qO /dev/null "http://$address/group" && echo answers || echo "does not answer"
  done
}

# Compose, with one service that has these keys. Its container is named `web`.
compose_up() {
  printf 'volumes: {store: {}}\nnetworks: {default: {name: four, external: true}, own: {ipam: {config: [{subnet: 10.204.0.0/24}]}}}\n' >compose.yaml
  printf 'services:\n  web:\n' >>compose.yaml
  printf '    %s\n' 'image: base' 'container_name: web' 'pull_policy: never' "$@" >>compose.yaml
  docker compose -p project up -d >&2
}

compose_down() { docker compose -p project down "$@" >&2; }

# The objects of the engine, and the sources of bind mounts.
remaining() {
  docker container inspect one two web -f '{{$c := .Name}}{{$c}} {{.State.Status}} {{.State.ExitCode}} {{.HostConfig.RestartPolicy.Name}}
{{range .Mounts}}{{$c}} {{.Destination}} {{.Type}} {{.Name}} {{.RW}}
{{end}}{{range $name, $_ := .NetworkSettings.Networks}}{{$c}} network {{$name}}
{{end}}' | grep . | sort
  docker volume ls -q | sed -E 's/^[0-9a-f]{64}$/anonymous/' | sort
  list host
}
