#!/bin/bash
# One host's part in a trial of the manual: its readers type these commands, on this host, and see this. In order, with the host:
#   host NUMBER, install    m1, m2, m3        update              m1
#   images                  m1                lost, removed       m1, once m3 is off
#   init, token             m1                backup              m2
#   join TOKEN              m2, m3            restore             a fresh m1 with images and the backup, once all are off
#   service                 m1
. ./checks.sh; unset DOCKER_HOST
set -f # a star of `node ls` is no file
part=$1; shift
here=$(hostname)
sudo() { "$@"; } # not in a minimal Debian, whose users are root then
# sees PATTERN COMMAND...: the command stands in docs/manual, letter by letter. The pattern is for what it prints, with one blank between two words.
sees() { soon 0 "$@"; }
# soon SECONDS PATTERN COMMAND...: the same, for what takes a while
soon() {
  local end=$((SECONDS + $1)) pattern=$2 printed; shift 2
  until printed=$("$@" 2>&1 </dev/null); echo $printed | grep -qE -- "$pattern"; do
    if [ $SECONDS -ge $end ]; then
      echo "FAILED: $here: $*: \"$pattern\" is not in:"; echo "$printed"; failed=1; return
    fi
    sleep 1
  done
  echo "$here # $*"; echo "$printed"; echo "ok: $here: $*"
}
case $part in
host) # what the manual's readers have before they begin: a name, and an address
  hostnamectl set-hostname "m$1"; is "the name m$1" "$(hostname)" "m$1"; hostname "m$1"
  printf '[Match]\nName=eth0\n[Network]\nAddress=192.0.2.1%s/24\nIPv6AcceptRA=no\n' "$1" >/etc/systemd/network/05-manual.network
  systemctl restart systemd-networkd
  has_address() { ip -4 -o address show dev eth0 | grep -q "192.0.2.1$1/"; }
  eventually 60 has_address "$1"; is "the address of m$1" $? 0 ;;
install)
  sees 'Setting up shoal' sudo apt install ./shoal_*_amd64.deb ;;
images) # in place of Docker Hub, which these machines do not reach
  if [ -e saved.tar.gz ]; then shoal load --quiet --input saved.tar.gz; else
    shoal import --change 'CMD ["httpd", "-f", "-p", "80", "-h", "/var/www"]' --change 'ENV PATH=/bin' \
      --change 'STOPSIGNAL KILL' web.tar nginx >/dev/null
    shoal tag nginx nginx:1.29; shoal tag nginx alpine
  fi
  sees 'hello$' sudo shoal run --rm alpine echo hello ;;
init)
  sees 'Swarm initialized: current node .* is now a manager' shoal swarm init --advertise-addr 192.0.2.11 --data-path vxlan ;;
token)
  shoal swarm join-token --quiet manager ;;
join)
  sees 'This node joined a swarm as a manager' shoal swarm join --token "$1" 192.0.2.11:2377 ;;
service)
  soon 120 'm1 Ready Active [LR]ea.* m2 Ready Active [LR]ea.* m3 Ready Active [LR]ea' shoal node ls
  sees . shoal service create --detach --name web --replicas 3 --publish 8080:80 nginx
  soon 300 'web 3/3 No problems found' shoal status
  soon 30 200 curl -s -o /dev/null -w '%{http_code}\n' http://192.0.2.12:8080/ ;;
update)
  sees web shoal service update --detach --image nginx:1.29 --update-order start-first --update-parallelism 2 --rollback-parallelism 0 web
  soon 300 completed shoal service inspect --format '{{.UpdateStatus.State}}' web
  soon 60 '3/3 nginx:1.29' shoal service ls --filter name=web ;;
lost)
  soon 300 'm3 down active unreachable 0 .* web 3/3 .* node m3 is not responding' shoal status ;;
removed)
  sees '^m3$' shoal node rm --force m3 ;;
backup)
  sees 'Swarm saved to swarm.backup' shoal swarm backup swarm.backup ;;
restore)
  sees 'is now its only manager' shoal swarm restore --advertise-addr 192.0.2.11 swarm.backup
  soon 120 'm1 Down .*m2 Down' shoal node ls
  for old in $(shoal node ls --format '{{.ID}} {{.Status}}' | awk '$2=="Down" {print $1}'); do
    sees "$old" shoal node rm --force "$old"
  done
  soon 300 'web 3/3 .*No problems found' shoal status
  is "$here: the service answers" "$(eventually 30 curl -sf http://192.0.2.11:8080/ | grep -c swims)" 1 ;;
*) echo "manual.sh: no part '$part'" >&2; exit 2 ;;
esac
exit $failed
