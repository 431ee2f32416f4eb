#!/bin/bash
# With install.sh as FILE, on cgroup v2: limits, restarts of the unit and reboots as a systemd machine wants them, with both cgroup drivers. Boots four
# times, prints how long the machine took to go down each time, and ends with 1 if something is wrong.
failed=0
is() { if [ "$2" = "$3" ]; then echo "ok: $1"; else echo "FAILED: $1: '$2' instead of '$3'"; failed=1; fi; }
like() { if [[ $2 == $3 ]]; then echo "ok: $1"; else echo "FAILED: $1: '$2' is not like '$3'"; failed=1; fi; }
notes=/var/lib/check-systemd
leave() { echo "$failed" >>$notes/failed; date +%s.%N >$notes/left; exit 100; }
went_down() {  # from the wish to the next kernel's first moment
  awk -v left="$(cat $notes/left)" -v now="$(date +%s.%N)" '{ printf "%.0f", now - $1 - left }' /proc/uptime
}
saving=12  # seconds that the database needs for itself
below() { is "$1 ($2 s, $3 s without Shoal, $saving s are the database's)" "$(($2 <= $3 + saving + 15))" 1; }
group() { echo "/sys/fs/cgroup$(sed -n 's/^0:://p' "/proc/$(docker inspect -f '{{.State.Pid}}' "$1")/cgroup")"; }
limits() { cat "$(group "$1")"/{memory.max,memory.swap.max,pids.max,cpu.max,cpuset.cpus} | tr '\n' ' '; }
pids() { docker inspect -f '{{.State.Pid}}' "$@" | tr '\n' ' '; }
volume=/var/lib/shoal/volumes/data/_data

case $VM_BOOT in
1) mkdir -p $notes; leave ;;   # a machine without Shoal
2) went_down >$notes/without ;;
esac
without=$(cat $notes/without)
[ "$VM_BOOT" != 2 ] || ./install.sh || exit 1
cp -n /usr/lib/shoal/packaging/*.slice /usr/lib/systemd/system/ 2>/dev/null  # a package has put it there
unset DOCKER_HOST
for _ in $(seq 60); do docker version >/dev/null 2>&1 && break; sleep 2; done

# A database: one process that listens to its own signal, and writes for longer than the usual ten seconds. And one that listens to nothing.
people() {
  docker run -d --name db --restart always -v data:/v --stop-signal INT --stop-timeout 30 busybox \
    sh -c 'trap "echo asked >>/v/db; sleep '$saving'; echo saved >>/v/db; exit 0" INT; while :; do sleep 0.2; done' >/dev/null
  docker run -d --name deaf --restart on-failure busybox sleep 1d >/dev/null
  docker run -d --name scope --restart unless-stopped -v data:/v --cgroup-parent check.slice busybox \
    sh -c 'trap "echo asked >>/v/scope; exit 0" TERM; while :; do sleep 0.2; done' >/dev/null
  docker run -d --name plain busybox sleep 1d >/dev/null
}

driver() {  # what holds for both: NAME PLACE
  is "$1: told by docker info" "$(docker info -f '{{.CgroupDriver}} {{.CgroupVersion}}')" "$1 2"
  docker run -d --name "$1" --memory 64m --memory-swap 96m --pids-limit 50 --cpus 0.5 --cpuset-cpus 0 busybox sleep 1d >/dev/null
  like "$1: its place" "$(group "$1")" "/sys/fs/cgroup/$2"
  is "$1: limits" "$(limits "$1")" "67108864 33554432 50 50000 100000 0 "
  systemctl daemon-reload
  is "$1: limits after systemctl daemon-reload" "$(limits "$1")" "67108864 33554432 50 50000 100000 0 "
  docker update --memory 128m --memory-swap 256m --pids-limit 60 "$1" >/dev/null; systemctl daemon-reload
  is "$1: limits after docker update" "$(limits "$1")" "134217728 134217728 60 50000 100000 0 "
  is "$1: exec" "$(docker exec "$1" cat /sys/fs/cgroup/memory.max)" 134217728
  like "$1: stats" "$(docker stats --no-stream --format '{{.MemUsage}} {{.PIDs}}' "$1")" "* / 128MiB 1"
  docker run --name oom --memory 16m busybox dd if=/dev/zero of=/dev/null bs=64M count=1 >/dev/null 2>&1
  is "$1: a kill for want of memory" "$(docker inspect -f '{{.State.OOMKilled}}' oom)" true
  docker rm oom >/dev/null
}

case $VM_BOOT in
2)
  echo "without Shoal the machine went down in $without s"
  is "docker without DOCKER_HOST" "$(readlink /run/docker.sock)" /run/shoal/shoal.sock
  driver cgroupfs "shoal.slice/shoal-containers.service/containers/*"
  before=$(pids cgroupfs)
  cp /etc/shoal/daemon.json /tmp/; echo '{"live-restore":true,"exec-opts":["native.cgroupdriver=systemd"]}' >/etc/shoal/daemon.json
  systemctl restart shoald
  is "the same process after systemctl restart" "$(pids cgroupfs)" "$before"
  driver systemd "system.slice/shoal-*.scope"
  people; sleep 2
  before=$(pids cgroupfs systemd db deaf scope plain)
  systemctl stop shoald; cp /tmp/daemon.json /etc/shoal/; systemctl start shoald
  is "the same processes after systemctl stop and start" "$(pids cgroupfs systemd db deaf scope plain)" "$before"
  is "systemd finds no left-over processes in the unit" "$(journalctl -u shoald | grep -c 'left-over')" 0
  docker rm -f cgroupfs systemd >/dev/null
  leave ;;
3)
  below "with containers the machine goes down in time" "$(went_down)" "$without"
  is "the database had its signal and its time" "$(tr '\n' ' ' <$volume/db)" "asked saved "
  is "so had the one in a slice" "$(cat $volume/scope)" asked
  for _ in $(seq 30); do [ "$(docker ps -q | wc -l)" = 3 ] && break; sleep 1; done
  is "what is up again" "$(docker ps --format '{{.Names}}' | sort | tr '\n' ' ')" "db deaf scope "
  is "exit status of what is not" "$(docker inspect -f '{{.State.ExitCode}}' plain)" 137
  rm $volume/*; docker start plain >/dev/null; sleep 2
  systemctl stop shoald shoald.socket   # nobody is there to end them but systemd
  leave ;;
4)
  below "without the daemon too" "$(went_down)" "$without"
  is "the database had its signal and its time without a daemon" "$(tr '\n' ' ' <$volume/db)" "asked saved "
  is "and the one in a slice" "$(cat $volume/scope)" asked
  for _ in $(seq 30); do [ "$(docker ps -q | wc -l)" = 3 ] && break; sleep 1; done
  is "what is up again" "$(docker ps --format '{{.Names}}' | sort | tr '\n' ' ')" "db deaf scope "
  ;;
esac
exit $((failed || $(sort $notes/failed | tail -1)))
