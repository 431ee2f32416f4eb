#!/bin/bash
# One machine's part in standby-vm.soak.ts. vm1 has the standby, and vm2 is the volume's home. The manager is vm3, since a
# volume is armed only if the quorum would survive the loss of either copy.
. ./checks.sh
part=$1; shift
# curl starts much faster than the shoal command in an emulated machine. With `size`, the manager waits longer for the standby's age.
volume() { curl -sf -m 60 --unix-socket /run/shoal/shoal.sock 'http://localhost/shoal/volumes/data?size=1'; }
has() { volume | grep -q "$1" || { sleep 3; false; }; }
starts() { eventually 400 curl -sf -m 10 http://127.0.0.1:8090/starts | xargs; }
is_current() {
  local elapsed=$((SECONDS - $1)) age
  age=$(volume | grep '"Armed":true' | grep -oP '"AgeSeconds":\K\d+') && [ $((age + 2)) -lt $elapsed ] || { sleep 3; false; }
}
case $part in
init)
  ip address add "$1/24" dev eth0 && ip link set eth0 up || exit
  docker swarm init --advertise-addr "$1" --dispatcher-heartbeat 30s >/dev/null && docker swarm join-token -q worker ;;
join) docker swarm join --token "$1" "$2:2377" ;;
create)
  labels=volume-label=shoal.size=256M,volume-label=shoal.standby=10s,volume-label=shoal.failover.max-loss=10m
  docker node update --availability pause vm1 >/dev/null
  docker service create --detach --no-resolve-image --name db --constraint node.role==worker -p 8090:80 --stop-signal KILL --env 'NODE={{.Node.Hostname}}' \
    --mount "src=data,dst=/data,$labels" busybox sh -c 'echo $NODE >>/data/starts; sync /data/starts; exec httpd -f -h /data' >/dev/null || exit
  is 'the task writes to its volume' "$(starts)" vm2
  docker node update --availability active vm1 >/dev/null ;;
armed)
  is "$1: the volume's data" "$(starts)" "$2"
  eventually 400 is_current $SECONDS
  is "$1: the standby gets snapshots, and is armed" $? 0 ;;
trim)
  image=$(find /var/lib/shoal/volumes -name volume.img)
  is "$(hostname): the copy is mounted" "$(findmnt -no FSTYPE "$(dirname "$image")/fs")" btrfs
  fstrim --all; fstrim "$(dirname "$image")/fs"
  is "$(hostname): fstrim releases none of the reserved space" $(($(stat -c '%b * %B >= %s' "$image"))) 1 ;;
restart)
  # For longer than a lease lasts.
  systemctl stop shoald.socket shoald.service; sleep 20
  is "$(hostname): the task answers while the daemon is stopped" "$(curl -sf -m 20 http://vm2:8090/starts)" vm2
  systemctl start shoald.socket shoald.service || exit ;;
shutdown)
  journal=$(journalctl --boot -1 --no-pager) || exit
  is "$(hostname): the shutdown has unmounted the copy" "$(grep -E 'Failed unmounting.*volumes|BTRFS (error|critical)' <<<"$journal")" '' ;;
failover)
  eventually 400 has '"Automatic":true'
  is 'the standby takes over' $? 0
  is 'it has the data' "$(starts)" "$1" ;;
state) volume; docker service ps --no-trunc db; journalctl --no-pager -u shoald -n 40 ;;
*) echo "standby.sh: no part '$part'" >&2; exit 2 ;;
esac
exit $failed
