#!/bin/bash
# purge.sh before: notes what a machine without Shoal has. purge.sh: removes the package, with whatever runs, and tells what it left.
notes=/var/lib/vm-state; mkdir -p $notes

# Left out is what every package leaves (apt's and dpkg's own notes, logs, the group docker, which files may belong to), and what changes by itself
state() {
  find / -xdev \( -path /proc -o -path /sys -o -path /tmp -o -path /var/tmp -o -path /var/log -o -path /var/cache -o -path /var/lib/apt -o -path /var/lib/dpkg \
    -o -path /var/lib/systemd -o -path $notes -o -name __pycache__ \) -prune -o -printf '%M %u %g %p %l\n' | sort >$notes/$1.files
  find /run -xdev \( -path /run/vm -o -path /run/systemd -o -path /run/udev -o -path /run/log \) -prune -o -printf '%M %u %g %p %l\n' | sort >$notes/$1.run
  find /etc -type f ! -name '*-' ! -name group ! -name gshadow -exec sha256sum {} + | sort -k 2 >$notes/$1.contents
  find /sys/fs/cgroup -type d | grep -v -e '/run-' -e '/user.slice' | sort >$notes/$1.cgroups
  ip -o link | cut -d: -f2 | sort >$notes/$1.links
  nft list ruleset >$notes/$1.nftables
  findmnt -rno TARGET,FSTYPE | sort >$notes/$1.mounts
  systemctl list-unit-files --no-legend --no-pager | awk '{print $1, $2}' | sort >$notes/$1.units
  ps -eo comm= | grep -e shoal -e node | sort >$notes/$1.processes
}

if [ "${1-}" = before ]; then state before; exit; fi
. ./checks.sh
[ -e $notes/before.files ] || { echo "FAILED: purge.sh before has to run before the installation"; exit 1; }
docker run -d --restart always -p 8085:80 "${serve[@]}" >/dev/null
docker network create mine >/dev/null; docker run -d --network mine -v kept:/v busybox sleep 1d >/dev/null
apt-get purge -y -qq shoal >/tmp/purge 2>&1; is "apt purge" $? 0
[ $failed = 0 ] || cat /tmp/purge
is "apt purge: the volume stays" "$(ls -d /var/lib/shoal/volumes/kept/_data)" /var/lib/shoal/volumes/kept/_data
rm -rf /var/lib/shoal
state after
for what in files run contents cgroups links nftables mounts units processes; do
  is "apt purge: $what" "$(diff $notes/before.$what $notes/after.$what | grep '^[<>]' | head -20)" ""
done
exit $failed
