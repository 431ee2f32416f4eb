#!/bin/bash
# With greedy-task.sh as FILE: a memory leak and a fork loop under systemd and cgroup v2, without and with system-reserved.
threads_max=500
sysctl -qw kernel.threads-max=$threads_max
./install.sh || exit 1
. ./checks.sh
slice=/sys/fs/cgroup/shoal.slice
group=$slice/shoal-containers.service/containers/docker
mkfifo /run/pause
# Emulated, the script's own leak would take many minutes.
worker='dd if=/dev/zero of=/dev/null bs=160M'

# A kernel without io.cost, such as User-Mode Linux, has no io.weight.
io_weight=$([ ! -e /sys/fs/cgroup/io.cost.qos ] || echo $slice/io.weight)

limits() { echo $(cat $group/{memory.max,pids.max,cpu.weight} $slice/cpu.weight $io_weight); }
configure() { sed -i -e /system-reserved/d -e "1a \"system-reserved\": \"$1\"," /etc/shoal/daemon.json; systemctl restart shoald; }
stalled_ms() { awk -F= '/^some/ { print int($NF / 1000) }' /sys/fs/cgroup/system.slice/shoald.service/memory.pressure; }
# watch_host: sets the least available memory and the most threads, until 20 s after memory has run out. It starts no process.
watch_host() {
  local end=$((SECONDS + 240)) name value threads
  available_mib=999999 most_threads=0
  while [ $SECONDS -lt $end ]; do
    read -r -t 1 <>/run/pause
    { read -r; read -r; read -r name value _; } </proc/meminfo
    IFS=' /' read -r _ _ _ _ threads _ </proc/loadavg
    available_mib=$((value / 1024 < available_mib ? value / 1024 : available_mib))
    most_threads=$((threads > most_threads ? threads : most_threads))
    while read -r name value; do
      if ((end > SECONDS + 20)) && [[ $available_mib -lt 16 || $name = oom && $value != 0 ]]; then end=$((SECONDS + 20)); fi
    done <$group/memory.events
  done
}
run_greedy() {
  stalled_before=$(stalled_ms)
  eventually 60 docker service create -d --no-resolve-image --name "$1" --replicas 2 --restart-condition none \
    --env 'SLOT={{.Task.Slot}}' --env "WORKER=$worker" busybox sh -c "$(cat greedy-task.sh)" >/dev/null
  watch_host
}
report() {
  echo "$1: at least $available_mib MiB available, at most $most_threads of $threads_max threads," \
    "the daemon waited $(($(stalled_ms) - stalled_before)) ms for memory"
}

reserved=$(limits)
is "a new installation has the limits ($reserved)" "${reserved#[0-9]* }" "250 25 25${io_weight:+ default 25}"
configure off
is "off removes them" "$(limits)" "max max 100 100${io_weight:+ default 100}"
docker swarm init --advertise-addr 10.90.0.1 >/dev/null
run_greedy unlimited
for container in "$group"/*/; do echo 1 >"$container/cgroup.kill"; done
read -r -t 10 <>/run/pause
report off
journalctl -u shoald -o cat | grep unresponsive
is "without them, tasks take the host's memory or process IDs" $((available_mib < 32 || most_threads >= threads_max)) 1
docker service rm unlimited >/dev/null

configure auto
systemctl daemon-reload
is "the limits return, and survive a reload of systemd" "$(limits)" "$reserved"
since=$(date +%T)
run_greedy greedy
report on
journalctl -u shoald -o cat --since "$since" | grep unresponsive
is "the host keeps memory and process IDs" $((available_mib >= 32 && most_threads < threads_max - 100)) 1
status=$(shoal status)
echo "$status"
is "the status names the leak" "$(grep -c 'service greedy grew' <<<"$status")" 1
is "the status has the fork loop" "$(grep -c 'at its limit of 125 processes' <<<"$status")" 1
docker service rm greedy >/dev/null
tar -c /usr/bin/bash /usr/lib/systemd 2>/dev/null | docker import - >/dev/null
is "an image is unpacked in the background cgroup" "$(grep -c '^usage_usec [1-9]' $group/../background/cpu.stat)" 1
exit $failed
