#!/bin/bash
# One machine's part in networks that need its own kernel, with its number, 1 or 2, in a swarm of both: networks (the first alone), start, then check.
. ./checks.sh
part=$1 own=$2 other=$((3 - $2))
# web NETWORK ADDRESS: a container that answers there; those of the first machine end with .10, those of the second with .20
web() { docker run -d --name "$1" --network "$1" --ip "$2" busybox "${serve[@]:1}" >/dev/null; }
into() { nsenter -t "$(docker inspect -f '{{.State.Pid}}' "$1")" -n "${@:2}"; }
from() { docker exec "$1" timeout 20 wget -qO- "http://$2/" 2>/dev/null; }
sctp='import socket, sys
s = socket.socket(socket.AF_INET, socket.SOCK_STREAM, 132)
if sys.argv[1] == "serve":
    s.bind(("0.0.0.0", 9000)); s.listen()
    while True: c, _ = s.accept(); c.sendall(b"by sctp"); c.close()
s.settimeout(20); s.connect((sys.argv[1], int(sys.argv[2]))); print(s.recv(99).decode())'
case $part in
networks)
  docker network create -d overlay --attachable open >/dev/null && docker network create -d overlay --attachable --opt encrypted secret >/dev/null ;;
start)
  docker network create -d ipvlan --subnet 10.94.1.0/24 -o parent=eth0 ipvlan >/dev/null; web ipvlan "10.94.1.${own}0"
  docker network create -d macvlan --subnet 10.94.2.0/24 -o parent=eth0.100 macvlan >/dev/null; web macvlan "10.94.2.${own}0"
  # In L3 mode each host routes to the other's containers
  docker network create -d ipvlan --subnet "10.95.$own.0/24" -o parent=eth0.200 -o ipvlan_mode=l3 routed >/dev/null; web routed "10.95.$own.${own}0"
  ip addr add "10.96.0.$own/24" dev eth0.200 && ip route add "10.95.$other.0/24" via "10.96.0.$other"
  docker run -d --name sctp -p 9000:9000/sctp busybox sleep 1d >/dev/null
  into sctp setsid python3 -c "$sctp" serve </dev/null >/dev/null 2>&1 &
  for network in open secret; do
    # A node can be asked for keys only once its daemon has told the managers that it has some
    up() { docker run -d --name "$network$own" --network "$network" busybox "${serve[@]:1}" >/dev/null 2>&1 || { docker rm -f "$network$own" >/dev/null 2>&1; false; }; }
    eventually 120 up
  done ;;
check)
  here=$(hostname)
  is "$here: ipvlan in L2 mode" "$(eventually 60 from ipvlan "10.94.1.${other}0")" hello
  is "$here: macvlan on VLAN 100" "$(eventually 60 from macvlan "10.94.2.${other}0")" hello
  is "$here: ipvlan in L3 mode" "$(eventually 60 from routed "10.95.$other.${other}0")" hello
  is "$here: SCTP to a published port" "$(python3 -c "$sctp" "10.90.0.$other" 9000)" "by sctp"
  is "$here: an overlay network" "$(eventually 60 from "open$own" "open$other")" hello
  is "$here: an encrypted one" "$(eventually 60 from "secret$own" "secret$other")" hello
  is "$here: WireGuard is the kernel's" "$(ip -o link show type wireguard | wc -l)" 2
  # What the soak test looks for in the capture
  from "open$own" "open$other/in-the-open"; from "secret$own" "secret$other/for-nobody-else"
  exit $failed ;;
*) echo "networks.sh: no part '$part'" >&2; exit 2 ;;
esac
