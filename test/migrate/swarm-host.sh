#!/bin/bash
# The first process of a host of swarm-lab.ts: swarm-host.sh DIRECTORY NAME ADDRESS. It gives the host its own /etc, /usr/local, /var/lib,
# /root and /run, waits for its interface, and starts the units that are installed and not masked.
set -euo pipefail
own=$1
hostname "$2"
for directory in /etc /usr/local; do
  mkdir -p "$own/upper$directory" "$own/work$directory"
  mount -t overlay overlay -o "lowerdir=$directory,upperdir=$own/upper$directory,workdir=$own/work$directory" $directory
done
mount --bind "$own/lib" /var/lib
mount --bind "$own/root" /root
mount -t tmpfs tmpfs /run
mkdir /run/sshd
grep -q ^sshd: /etc/passwd || echo sshd:x:65533:65534::/run/sshd:/usr/sbin/nologin >>/etc/passwd
touch "$own/booting"
until ip link show eth0 >/dev/null 2>&1; do sleep 0.05; done
ip link set lo up; ip addr add "$3/24" dev eth0; ip link set eth0 up
for unit in ssh docker shoald; do systemctl start $unit.service 2>/dev/null || true; done
rm "$own/booting"; touch "$own/booted"
while :; do sleep 1000 & wait $!; done
