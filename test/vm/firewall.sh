#!/bin/bash
# With install.sh as FILE: containers beside the host's firewalls, each one there before and after the daemon's start. Ends with 1 if something is wrong.
./install.sh || exit 1
export DOCKER_HOST=unix:///run/shoal/shoal.sock
failed=0
is() { if [ "$2" = "$3" ]; then echo "ok: $1"; else echo "FAILED: $1: '$2' instead of '$3'"; failed=1; fi; }
# A neighbour outside, to be reached by containers and to reach their ports
ip netns add world; ip link add w0 type veth peer name w1 netns world
ip addr add 10.91.0.1/24 dev w0; ip addr add fd00:91::1/64 dev w0 nodad; ip link set w0 up
ip netns exec world sh -c 'ip link set lo up; ip addr add 10.91.0.2/24 dev w1; ip addr add fd00:91::2/64 dev w1 nodad; ip link set w1 up
  mkdir -p /tmp/world; echo world >/tmp/world/index.html; busybox httpd -p 80 -h /tmp/world'

web="busybox httpd -f -p 80 -h /www"
docker run -d --name web -p 8081:80 $web >/dev/null
docker network create mine >/dev/null; docker run -d --name own --network mine -p 8082:80 $web >/dev/null
docker network create --ipv6 six >/dev/null; docker run -d --name six --network six -p 8083:80 $web >/dev/null
docker swarm init --advertise-addr 10.90.0.1 >/dev/null; docker network create -d overlay --attachable ov >/dev/null
docker run -d --name far --network ov busybox sleep 1d >/dev/null
docker service create --detach --name svc --network ov -p 8090:80 $web >/dev/null
for _ in $(seq 60); do [ "$(docker service ls --format '{{.Replicas}}')" = 1/1 ] && break; sleep 2; done

virtual=$(docker exec far nslookup svc | sed -n 's/^Address: //p' | head -1)
fetch() { curl -g -s -m 5 "http://$1/"; }
from() { nsenter -t "$(docker inspect -f '{{.State.Pid}}' "$1")" -n curl -g -s -m 5 "http://$2/"; }
from_outside() { ip netns exec world curl -g -s -m 5 "http://$1/"; }
wanted="world world world world
hello hello hello hello hello hello hello"
# reach WHEN: all paths at once, so that a failure shows what else is closed. An emulated machine gets a minute; how long it took is reported
reach() {
  local began=$SECONDS ways
  while :; do
    ways="$(from web 10.91.0.2) $(from own 10.91.0.2) $(from six '[fd00:91::2]') $(from far 10.91.0.2)
$(from_outside 10.91.0.1:8081) $(from_outside 10.91.0.1:8082) $(from_outside '[fd00:91::1]:8083') $(from_outside '[fd00:91::1]:8081') $(from_outside 10.91.0.1:8090) $(from far "$virtual") $(fetch 127.0.0.1:8081)"
    [ "$ways" = "$wanted" ] || [ $((SECONDS - began)) -gt 60 ] && break
  done
  is "$1 ($((SECONDS - began)) s)" "$ways" "$wanted"
}
# A container's port that is not published, for a neighbour who routes straight to it
address=$(docker inspect -f '{{.NetworkSettings.Networks.mine.IPAddress}}' own)
ip netns exec world ip route add "$address" via 10.91.0.1
closed() { is "$1: ports that are not published" "$(from_outside "$address")" ""; }

reach "no firewall"; closed "no firewall"
ufw --force enable >/dev/null; reach "ufw enabled"; closed "ufw enabled"
systemctl restart shoald; reach "started with ufw"
systemctl restart nftables; reach "nftables restarted"; closed "nftables restarted"
ufw disable >/dev/null; iptables -P FORWARD DROP; ip6tables -P FORWARD DROP; reach "FORWARD drops"
iptables -I DOCKER-USER -i w0 -p tcp -m conntrack --ctorigdstport 8081 -j DROP
is "a rule in DOCKER-USER" "$(from_outside 10.91.0.1:8081) $(from_outside 10.91.0.1:8082)" " hello"
iptables -F DOCKER-USER; iptables -P FORWARD ACCEPT; ip6tables -P FORWARD ACCEPT
systemctl start firewalld; reach "firewalld started"; closed "firewalld started"
docker network create late >/dev/null; docker run -d --name late --network late busybox sleep 1d >/dev/null
is "a network made with firewalld" "$(from late 10.91.0.2)" world
firewall-cmd --reload >/dev/null; reach "firewalld reloaded"
systemctl restart shoald; reach "started with firewalld"
systemctl stop firewalld; reach "firewalld stopped"
[ $failed = 0 ] || { journalctl --no-pager -u shoald | tail -n 30; nft list ruleset | grep -n -B1 -A1 shoal | head -80; }
exit $failed
