#!/usr/bin/env bash
# debian.sh SUITE: a fresh Debian (bookworm or trixie) with systemd, firewalls, AppArmor and the docker client, without Node and compilers, as
# debian-SUITE.img in the cache. Once people could log in, it runs agent.sh from its third disk.
# debian.sh SUITE-server: the same as a provider delivers it: with sshd and sudo, and without firewalls, btrfs-progs and the docker client.
set -euo pipefail
. "$(dirname "$0")/cache.sh"
name=${1:?usage: debian.sh SUITE[-server]}
suite=${name%-server}
make_once "debian-$name.img" "debian-$name.img"
need mmdebstrap:mmdebstrap mkfs.ext4:e2fsprogs
find_mirror
packages=systemd,systemd-sysv,udev,dbus,kmod,iproute2,iptables,nftables,procps,busybox-static,ca-certificates,curl,apparmor,iputils-ping,util-linux
if [ "$name" = "$suite" ]; then packages+=,firewalld,ufw,btrfs-progs; else packages+=,openssh-server,sudo; fi
image=$cache/debian-$name.img dir=$cache/debian-$name.new
rm -rf --one-file-system "$dir"

# In a mount namespace of its own: killed, it leaves nothing mounted
unshare --mount mmdebstrap --quiet --variant=minbase --mode=root --components=main --include=$packages \
  --dpkgopt='path-exclude=/usr/share/man/*' --dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/locale/*' \
  "$suite" "$dir" "$mirror"

if [ "$name" = "$suite" ]; then
  # Debian 12 has no client without an engine; that of Debian 13 runs on both
  suite_apt trixie
  (cd "$dir/tmp" && apt-get "${apt[@]}" download docker-cli docker-compose && for deb in *.deb; do dpkg -x "$deb" docker; done)
  install -D -t "$dir/usr/local/bin" "$dir/tmp/docker/usr/bin/docker"
  install -D -t "$dir/usr/local/lib/docker/cli-plugins" "$dir/tmp/docker/usr/libexec/docker/cli-plugins/docker-compose"
  rm -r "$dir"/tmp/*
  chroot "$dir" systemctl --quiet disable firewalld.service ufw.service
fi

: >"$dir/etc/machine-id"; printf '127.0.0.1 localhost\n10.90.0.1 vm1\n10.90.0.2 vm2\n' >"$dir/etc/hosts"
for n in 1 2; do
  printf '[Match]\nMACAddress=52:54:00:90:00:0%s\n[Network]\nAddress=10.90.0.%s/24\nIPv6AcceptRA=no\n' $n $n >"$dir/etc/systemd/network/10-vm$n.network"
done
# Emulated, loading all profiles takes a minute at each boot
find "$dir/etc/apparmor.d" -maxdepth 1 -type f ! -name lsb_release -delete
cat >"$dir/etc/systemd/system/shoal-vm.service" <<'UNIT'
[Unit]
Description=Takes commands from outside
After=systemd-user-sessions.service network.target
[Service]
Type=exec
ExecStart=/bin/sh -c 'mkdir -p /run/vm && mount /dev/vdc /run/vm && exec /run/vm/agent.sh'
KillMode=process
TimeoutStopSec=5
[Install]
WantedBy=multi-user.target
UNIT
chroot "$dir" systemctl --quiet enable shoal-vm.service systemd-networkd.service
chroot "$dir" systemctl --quiet mask apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer e2scrub_all.timer fstrim.timer \
  systemd-hwdb-update.service ldconfig.service systemd-journal-catalog-update.service getty@tty1.service serial-getty@ttyS0.service
# The file is sparse. A server has room for the README's volume of 10 GB
if [ "$name" = "$suite" ]; then size=4G; else size=40G; fi
mkfs.ext4 -q -m 0 -E lazy_itable_init=0 -d "$dir" "$image.new" $size >&2
rm -rf --one-file-system "$dir"
mv "$image.new" "$image"
