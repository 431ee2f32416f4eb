#!/bin/sh
# Delay on a lab's links, which needs a kernel with netem. It runs on the root `build`, with iproute2 in ./tools.
failed=0
export PATH="$PWD/tools:$PATH"
lab() { verb=$1; shift; shoal lab "$verb" --name delay "$@"; }
# within WHAT VALUE LOW HIGH
within() { if [ "$2" -ge "$3" ] && [ "$2" -le "$4" ]; then echo "ok: $1: $2"; else echo "FAILED: $1: '$2' is not $3 to $4"; failed=1; fi; }
# The shortest round trip from m1 to an address, in ms
round_trip() { nsenter --net=/run/netns/delay-m1 ping -c 8 -i 0.3 "$1" | sed -n 's|.* = \([0-9]*\)\..*|\1|p'; }

# Links need neither daemons nor a registry, and an emulated machine takes minutes to start them.
cat >engine <<'END'
#!/bin/sh
while [ "$1" != --host ]; do shift; done
exec node -e 'require("http").createServer((q, r) => r.end("OK")).listen(process.argv[1].slice(7))' "$2"
END
printf '#!/bin/sh\nexec busybox httpd -f -p 10.88.0.254:5000\n' >tools/docker-registry
chmod +x engine tools/docker-registry
lab up --managers 1 --workers 2 --engine ./engine --cpus 1 --memory 256m >/dev/null || exit 1
trap 'lab down' EXIT
within "memory limit in cgroup v2, MiB" $(($(cat /sys/fs/cgroup/shoal-lab/delay/w1/memory.max) / 1048576)) 256 256

lab link m1 w1 --delay 80ms || exit 1
within "round trip with 80 ms each way" "$(round_trip 10.88.0.12)" 160 192
within "round trip to another host" "$(round_trip 10.88.0.13)" 0 20
lab link m1 w1 --rate 10mbit --jitter 5ms
within "round trip after adding rate and jitter" "$(round_trip 10.88.0.12)" 150 192
lab heal
lab link m1 w1 --delay 50ms --one-way
within "round trip with 50 ms one way" "$(round_trip 10.88.0.12)" 50 60
lab freeze w1
within "frozen in cgroup v2" "$(grep -c 'frozen 1' /sys/fs/cgroup/shoal-lab/delay/w1/cgroup.events)" 1 1
lab heal
within "round trip after heal" "$(round_trip 10.88.0.12)" 0 20
exit $failed
