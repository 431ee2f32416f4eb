#!/bin/bash
# With install.sh as FILE: containers under AppArmor, on a kernel that has it on. Ends with 1 if something is wrong.
./install.sh || exit 1
export DOCKER_HOST=unix:///run/shoal/shoal.sock
profiles=/sys/kernel/security/apparmor/profiles
failed=0
is() { if [ "$2" = "$3" ]; then echo "ok: $1"; else echo "FAILED: $1: '$2' instead of '$3'"; failed=1; fi; }
has() { if [[ $2 == *"$3"* ]]; then echo "ok: $1"; else echo "FAILED: $1: '$2' lacks '$3'"; failed=1; fi; }
label() { docker run --rm "$@" busybox cat /proc/self/attr/current; }
# The host's Perl for what busybox has no command for
perl() { local program=$1; shift; docker run --rm -v /:/host:ro "$@" busybox chroot /host perl -MSocket -e "$program"; }

is "the default profile is loaded" "$(grep -c '^shoal-default (enforce)$' $profiles)" 1
docker run -d --name guarded busybox sh -c 'trap "exit 7" TERM; while :; do sleep 0.2; done' >/dev/null
is "a container's profile" "$(docker exec guarded cat /proc/1/attr/current)" "shoal-default (enforce)"
is "a command's in it" "$(docker exec guarded cat /proc/self/attr/current)" "shoal-default (enforce)"
is "a privileged command's" "$(docker exec --privileged guarded cat /proc/self/attr/current)" "shoal-default (enforce)"
is "docker inspect" "$(docker inspect -f '{{.AppArmorProfile}}' guarded)" shoal-default
has "docker info" "$(docker info -f '{{.SecurityOptions}}')" name=apparmor
is "docker-default is the engine's own" "$(label --security-opt apparmor=docker-default)" "shoal-default (enforce)"
is "a privileged container" "$(label --privileged)" unconfined
is "apparmor=unconfined" "$(label --security-opt apparmor=unconfined)" unconfined
is "with no-new-privileges and an init" "$(label --init --security-opt no-new-privileges)" "shoal-default (enforce)"

echo 'profile mine { file, network, capability, signal, ptrace, deny /etc/passwd r, }' | apparmor_parser -Kr
is "a profile of one's own" "$(label --security-opt apparmor=mine)" "mine (enforce)"
is "what it denies" "$(docker run --rm --security-opt apparmor=mine busybox cat /etc/passwd 2>&1)" "cat: can't open '/etc/passwd': Permission denied"
has "one that is not loaded" "$(docker run --rm --security-opt apparmor=none-such busybox true 2>&1)" "profile 'none-such' is not loaded on this host"

# The profile alone stands in the way: the paths are open, the rights are there
write='cat /proc/sys/vm/swappiness >/tmp/v; cat /tmp/v >/proc/sys/vm/swappiness && echo written'
open=(--security-opt systempaths=unconfined)
is "a setting of the host" "$(docker run --rm "${open[@]}" busybox sh -c "$write" 2>/dev/null)" ""
is "the same unconfined" "$(docker run --rm "${open[@]}" --security-opt apparmor=unconfined busybox sh -c "$write")" written
is "a setting of the container's own" "$(docker run --rm "${open[@]}" busybox sh -c 'echo 5000 >/proc/sys/kernel/shmmni && cat /proc/sys/kernel/shmmni')" 5000
is "a process's own files in /proc" "$(docker run --rm busybox sh -c 'echo 500 >/proc/self/oom_score_adj && cat /proc/self/oom_score_adj')" 500
mount=(--cap-add SYS_ADMIN --security-opt seccomp=unconfined)
is "a mount" "$(docker run --rm "${mount[@]}" busybox sh -c 'mount -t tmpfs x /tmp 2>/dev/null && echo mounted')" ""
is "the same unconfined" "$(docker run --rm "${mount[@]}" --security-opt apparmor=unconfined busybox sh -c 'mount -t tmpfs x /tmp && echo mounted')" mounted
is "unix sockets" "$(perl 'socketpair(A,B,AF_UNIX,SOCK_STREAM,0); syswrite A,"passes"; sysread B,$x,9; socket(S,AF_UNIX,SOCK_STREAM,0); bind(S,sockaddr_un("/proc/self/cwd/../tmp/no")); print $x')" passes
# The seccomp profile refuses them as well
alone=(--security-opt seccomp=unconfined)
crypto='print socket(S,38,SOCK_SEQPACKET,0) ? "open" : "refused"'
is "the kernel's crypto sockets" "$(perl "$crypto" "${alone[@]}")" refused
is "the same unconfined" "$(perl "$crypto" "${alone[@]}" --security-opt apparmor=unconfined)" open

docker run -d --name other --pid container:guarded busybox sleep 1d >/dev/null
is "processes of the same namespace reach each other" "$(docker exec other sh -c 'kill -0 1 && ls -d /proc/1/fd')" /proc/1/fd
has "docker top" "$(docker top guarded)" "trap"
docker pause guarded >/dev/null && docker unpause guarded >/dev/null
docker rm -f other >/dev/null
docker stop -t 60 guarded >/dev/null
is "docker stop: the signal arrives" "$(docker inspect -f '{{.State.ExitCode}}' guarded)" 7
docker start guarded >/dev/null; docker kill guarded >/dev/null
is "docker kill" "$(docker inspect -f '{{.State.ExitCode}}' guarded)" 137

# Others take profiles away; and a host may lack the parser
docker start guarded >/dev/null
echo 'profile shoal-default { }' | apparmor_parser -R
is "the next start brings the profile back" "$(label)" "shoal-default (enforce)"
echo 'profile shoal-default { }' | apparmor_parser -R
parser=$(command -v apparmor_parser); mount --bind /dev/null "$parser" 2>/dev/null
is "with a parser that does not work containers run" "$(label)" unconfined
umount "$parser"; mv "$parser" "$parser.away"
is "without a parser too" "$(label)" unconfined
has "docker info says why" "$(docker info -f '{{.Warnings}}')" "install the package apparmor"
is "it is logged once" "$(journalctl -u shoald -o cat | grep -c 'apparmor_parser not found')" 1
mv "$parser.away" "$parser"
is "and is over when the parser is there" "$(label)" "shoal-default (enforce)"
has "docker info" "$(docker info -f '{{.Warnings}}{{.SecurityOptions}}')" "name=apparmor"
exit $failed
