#!/bin/bash
# What only a real host shows of `shoal migrate swarm`: systemd's units, the package, a reboot, and both routing meshes.
export DOCKER_HOST=unix:///run/docker.sock
. ./checks.sh
unset DOCKER_HOST
address=$(hostname -I | cut -d' ' -f1)
acknowledged=/var/tmp/acknowledged
# A client beside the host, so that its requests are forwarded as those from another host.
ip netns add client; ip link add outside type veth peer name eth0 netns client
ip addr add 10.91.0.1/24 dev outside; ip link set outside up
ip -n client addr add 10.91.0.2/24 dev eth0; ip -n client link set eth0 up; ip -n client route add default via 10.91.0.1
get() { ip netns exec client curl -sf -m 20 "http://$address:8080/cgi-bin/ledger?$1"; }
add() { get "$1" >/dev/null && echo "$1" >>$acknowledged; }
rows_kept() { eventually 60 add "$1"; is "$1: every acknowledged row" "$(get list | sort | comm -13 - <(sort $acknowledged))" ""; }
step() { local began=$SECONDS; shoal migrate swarm "$@"; is "$1 ($((SECONDS - began)) s)" $? 0; }

if [ "$VM_BOOT" = 1 ]; then
  dpkg -i package-*.deb >/dev/null || exit 1
  d=$(mktemp -d); mkdir -p "$d"/{bin,www/cgi-bin}; cp /usr/bin/busybox "$d/bin/"; "$d/bin/busybox" --install "$d/bin"
  printf '#!/bin/sh\necho\n[ $QUERY_STRING = list ] && cat /data/rows || echo $QUERY_STRING >>/data/rows\n' >"$d/www/cgi-bin/ledger"
  chmod +x "$d/www/cgi-bin/ledger"
  tar -C "$d" -c . | docker import - localhost:1/ledger:1 >/dev/null
  docker swarm init --advertise-addr "$address" >/dev/null
  docker service create --detach --no-resolve-image --name ledger --init -p 8080:80 --mount src=data,dst=/data \
    localhost:1/ledger:1 httpd -f -h /www >/dev/null
  eventually 180 add first; is "Docker's routing mesh answers" $? 0
  is "it uses IPVS" "$(nsenter --net=/run/docker/netns/ingress_sbox grep -c '^FWM' /proc/net/ip_vs)" 1

  : >/tmp/failures
  for ((n = 0; ; n++)); do add "prepare-$n" || echo $n >>/tmp/failures; sleep 1; done &
  ./install.sh >/dev/null || exit 1
  step prepare
  kill $!
  is "no request of $(grep -c prepare $acknowledged) fails during prepare" "$(cat /tmp/failures)" ""

  step switch
  rows_kept switch
  is "Docker's units are masked" "$(systemctl is-enabled docker.service docker.socket | xargs)" "masked masked"
  is "docker finds Shoal" "$(docker info --format '{{.DockerRootDir}}')" /var/lib/shoal
  [ $failed = 0 ] || exit 1
  exit 100
fi

eventually 180 add reboot
rows_kept reboot
is "dockerd stays stopped" "$(systemctl is-active docker.service)" inactive
is "docker finds Shoal after the reboot" "$(docker info --format '{{.DockerRootDir}}')" /var/lib/shoal
step revert --copy-volumes
rows_kept revert
is "docker finds Docker" "$(docker info --format '{{.DockerRootDir}}')" /var/lib/docker
is "Docker's units are enabled" "$(systemctl is-enabled docker.service docker.socket | xargs)" "enabled enabled"
is "Shoal runs nothing" "$(shoal ps -q)$(shoal info --format '{{.Swarm.LocalNodeState}}')" inactive
exit $failed
