#!/bin/bash
# The overlay fast path on this kernel: two hosts in namespaces of the machine, and a large file between their containers.
./install.sh || exit 1
. ./checks.sh
dir=$(mktemp -d); daemons=()
on() { docker -H "unix://$dir/$1/socket" "${@:2}"; }
within() { nsenter --net="/run/netns/host$1" "${@:2}"; }
end() {
  for n in 2 1; do on $n rm -f "box$n"; on $n swarm leave --force; done
  kill "${daemons[@]}"; wait
  for n in 1 2; do ip netns del "host$n"; done
  rm -rf "$dir"
} >/dev/null 2>&1
trap end EXIT

cgroup_options() { findmnt -no OPTIONS -t cgroup2; }
options=$(cgroup_options)

ip netns add host1; ip netns add host2
ip link add wire1 netns host1 type veth peer wire2 netns host2
for n in 1 2; do
  within $n sh -c "ip link set lo up; ip addr add 10.97.0.$n/24 dev wire$n; ip link set wire$n up"
  mkdir "$dir/$n"; echo '{}' >"$dir/$n/daemon.json"
  nsenter --net="/run/netns/host$n" shoald --data-root "$dir/$n/data" --exec-root "$dir/$n/run" --pidfile "$dir/$n/pid" \
    --config-file "$dir/$n/daemon.json" --host "unix://$dir/$n/socket" --cgroup-parent "/shortcuts/host$n" >"$dir/$n/log" 2>&1 &
  daemons+=($!)
  eventually 120 on $n version >/dev/null 2>&1 || { cat "$dir/$n/log"; exit 1; }
  docker save busybox | on $n load -q >/dev/null
done
on 1 swarm init --advertise-addr 10.97.0.1 >/dev/null
on 2 swarm join --token "$(on 1 swarm join-token -q worker)" 10.97.0.1:2377 >/dev/null
on 1 network create -d overlay --attachable both >/dev/null
for n in 1 2; do on $n run -d --name "box$n" --network both "${serve[@]}" >/dev/null; done
sum=$(on 1 exec box1 sh -c 'head -c 20000000 /dev/urandom | tee /www/large | md5sum')
arrives() { [ "$(on 2 exec box2 sh -c 'timeout 120 wget -qO- http://box1/large | md5sum' 2>/dev/null)" = "$sum" ]; }
eventually 120 arrives; is "a large file arrives whole on an overlay network" $? 0
received=$(on 2 exec box2 cat /sys/class/net/eth0/statistics/rx_bytes)
[ "$received" -ge 20000000 ]; is "the container's statistics count it" $? 0

on 1 service create -d --name web --network both --no-resolve-image "${serve[@]}" >/dev/null
eventually 120 on 2 exec box2 wget -qO /dev/null -T 5 http://web/ 2>/dev/null; is "a virtual address answers" $? 0
is "the options of the cgroup2 mount are unchanged" "$(cgroup_options)" "$options"

status=$(shoal -H "unix://$dir/2/socket" info | sed -n 's/^ Overlay Fast Path: //p')
filters() { for network in "$dir"/*/run/network/netns/ov-*; do nsenter --net="$network" tc qdisc show; done | grep -c clsact; }
if printf '6.7\n%s\n' "$(uname -r)" | sort -CV; then
  is "the fast path is enabled" "$status" enabled
  for network in "$dir"/*/run/network/netns/ov-*; do nsenter --net="$network" ip link set br0 down; done
  arrives; is "and the file arrives without the bridges" $? 0
else
  is "the fast path is disabled" "$status" "disabled (requires Linux 6.7 or later)"
  is "and nothing is attached" "$(filters)" 0
fi
exit $failed
