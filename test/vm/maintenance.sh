#!/bin/bash
# One host's part in `npm run soak -- maintenance`. vm1 is the manager and vm2 a worker. maintenance.ts has the order.
. ./checks.sh
export DOCKER_HOST=unix:///run/shoal/shoal.sock
part=$1; shift
here=$(hostname)
SITE=http://127.0.0.1:8000
sudo() { "$@"; }

# expect STATUS PATTERN COMMAND...: the pattern is for the command's output, as one line with single blanks
expect() {
  local wanted=$1 pattern=$2 status; shift 2
  echo "$here # $*"
  "$@" </dev/null 2>&1 | tee /tmp/output; status=${PIPESTATUS[0]}
  is "$here: $*" "$status $(tr -s ' \n' ' ' </tmp/output | grep -cE -- "$pattern")" "$wanted 1"
}
api() { curl -sf -m 60 --unix-socket /run/shoal/shoal.sock "${@:2}" "http://localhost$1"; }
# The ID, process and start time of each running container.
containers() { docker ps -q | sort | xargs docker inspect --format '{{.Id}} {{.State.Pid}} {{.State.StartedAt}}'; }
answers() { curl -sS -m 30 "http://$1:8080/" 2>&1; }
has_replicas() { [ "$(docker service ls --format '{{.Replicas}}')" = 2/2 ]; }

case $part in
site) # NAME: serves that directory as the release site
  systemctl stop site.service 2>/dev/null
  systemd-run --quiet --collect --unit=site busybox httpd -f -p 127.0.0.1:8000 -h "/run/vm/$1"
  eventually 30 curl -sf -o /dev/null "$SITE/shoal.sources" || failed=1 ;;
install) # as docs/reference/install.md has it. These machines reach no Debian mirror.
  rm -f /etc/apt/sources.list
  sudo curl -fsSL -o /usr/share/keyrings/shoal.gpg "$SITE/shoal.gpg"
  sudo curl -fsSL -o /etc/apt/sources.list.d/shoal.sources "$SITE/shoal.sources"
  expect 0 InRelease sudo apt update
  expect 0 'Setting up shoal \(0\.2\.0\)' sudo apt install shoal
  ./install.sh || failed=1 ;;
init)
  expect 0 'Swarm initialized' docker swarm init --advertise-addr 10.90.0.1 --dispatcher-heartbeat 15s ;;
token)
  docker swarm join-token --quiet worker ;;
join)
  expect 0 'joined a swarm' docker swarm join --token "$1" 10.90.0.1:2377 ;;
service)
  docker service create --detach --no-resolve-image --name web --replicas 2 --publish 8080:80 --stop-grace-period 2s \
    --health-cmd 'wget -qO- http://127.0.0.1/' --health-interval 15s --health-timeout 60s --health-retries 10 busybox "${serve[@]}"
  eventually 300 has_replicas; is "the service runs" $? 0 ;;
record)
  containers >/root/containers; is "$here runs one container" "$(wc -l </root/containers)" 1 ;;
unchanged) # VERSION
  is "$here has the package $1" "$(dpkg-query -W -f '${Version} ${db:Status-Status}' shoal)" "$1 installed"
  is "$here runs the daemon $1" "$(api /_ping --include | grep -cF "Shoal/$1 ")" 1
  is "no container has restarted on $here" "$(containers)" "$(cat /root/containers)" ;;
start-load) # ADDRESS...
  for address in "$@"; do eventually 120 answers "$address" >/dev/null || exit 1; done
  : >/run/load; rm -f /run/stop-load
  systemd-run --quiet --collect --unit=load --working-directory=/run/vm /run/vm/maintenance.sh load "$@" ;;
load)
  until [ -e /run/stop-load ]; do
    for address in "$@"; do
      answer=$(answers "$address")
      if [ "$answer" = hello ]; then echo ok; else echo "$(date +%T) $address: $answer"; fi >>/run/load
      sleep 0.5
    done
  done ;;
stop-load)
  touch /run/stop-load
  while systemctl --quiet is-active load.service; do sleep 1; done
  count=$(grep -c '^ok$' /run/load)
  is "$here: $count requests were answered, and none failed" "$((count > 10))$(grep -v '^ok$' /run/load | head)" 1 ;;
wrong-signature)
  expect 1 'paused: node vm2: nothing was installed: .*(signature|not signed)' shoal swarm upgrade 0.2.1
  is "the pause is a problem" "$(api /shoal/status | grep -c maintenance_paused)" 1 ;;
broken-package)
  expect 1 'paused: node vm1: it returned to 0\.2\.0, because the daemon of 0\.2\.2 exits' shoal swarm upgrade 0.2.2 ;;
upgrade)
  expect 0 'vm1: done vm2: installing 0\.2\.1 .*Upgraded 2 nodes to 0\.2\.1' shoal swarm upgrade 0.2.1
  is "the manager has saved the cluster" "$(head -n 1 /var/lib/shoal/maintenance/swarm.backup)" 'shoal swarm backup 1' ;;
rollback)
  expect 0 'vm2: done vm1: installing 0\.2\.0 .*Rolled back 2 nodes' shoal swarm upgrade --rollback ;;
reboot-worker)
  expect 0 'vm1 skip would stop the management .*vm2: rebooting .*Rebooted 1 node, and skipped vm1' shoal swarm reboot ;;
reboot-manager)
  touch /run/reboot-required
  is_required() { shoal swarm reboot --dry-run --if-required --allow-downtime | grep -q 'Would reboot 1 node'; }
  eventually 180 is_required
  expect 0 'vm1 reboot stops the management .*in progress' shoal swarm reboot --detach --if-required --allow-downtime ;;
rebooted)
  has_ended() { api /shoal/swarm/maintenance | grep -qE '"State":"(completed|paused)"'; }
  eventually 900 has_ended
  expect 0 ': completed NODE STATE NOTE vm1 done' shoal swarm maintenance
  expect 0 'vm1 ready active .*vm2 ready active .*web 2/2 No problems found' shoal status ;;
*) echo "maintenance.sh: no part '$part'" >&2; exit 2 ;;
esac
exit $failed
