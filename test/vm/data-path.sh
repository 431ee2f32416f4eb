#!/bin/bash
# One machine's part in a swarm with the WireGuard data path: init ADDRESS, token, join TOKEN ADDRESS, services; then check, firewalld.
. ./checks.sh
part=$1; shift
here=$(hostname) secret=for-nobody-else
[ "$here" = vm1 ] && own=1 other=2 || own=2 other=1
task() { docker ps -q --filter "name=on-$here" | grep .; }
by_name() { docker exec "$(task)" timeout 20 wget -qO- "http://on-vm$other/?$secret" 2>/dev/null; }
by_port() { eventually 120 curl -sf -m 10 "http://127.0.0.1:809$other/?$secret"; }
case $part in
init) docker version >/dev/null && shoal swarm init --data-path wireguard --advertise-addr "$1" ;;
token) docker swarm join-token -q worker ;;
join)
  # As a NAT does, this changes the source ports, so the manager reaches the tunnels only at the endpoints that it has learned.
  nft -f - <<'END'
table ip router {
  chain out { type nat hook postrouting priority 90; oifname "eth0" udp sport 4790-4791 masquerade to :40000-40999; }
  chain in { type filter hook input priority -10; iifname "eth0" ct state new drop; }
}
END
  shoal swarm join --behind-nat --token "$1" "$2:2377" ;;
services)
  docker network create -d overlay app >/dev/null
  for n in 1 2; do
    docker service create --detach --no-resolve-image --name "on-vm$n" --constraint "node.hostname==vm$n" --network app -p "809$n:80" "${serve[@]}" >/dev/null
  done ;;
check)
  eventually 300 task >/dev/null
  is "$here: WireGuard is the kernel's" "$(ip -o link show type wireguard | wc -l)" 2
  is "$here: a published port of a task on the other machine" "$(by_port)" hello
  is "$here: a service's name" "$(eventually 120 by_name)" hello
  if [ $own = 1 ]; then is "$here: endpoints that were learned" "$(wg show all endpoints | grep -c '10.90.0.2:40...$')" 2
  else is "$here: a client outside the swarm" "$(curl -sf -m 20 "http://10.90.0.1:8092/?in-the-open")" hello; fi
  exit $failed ;;
firewalld)
  firewall-offline-cmd -q --add-port 2377/tcp && systemctl start firewalld && eventually 120 firewall-cmd -q --state
  is "$here: the tunnels pass firewalld" "$(by_port)" hello
  exit $failed ;;
*) echo "data-path.sh: no part '$part'" >&2; exit 2 ;;
esac
