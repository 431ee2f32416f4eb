#!/bin/sh
# The guest's part in arm64.soak.ts, on the root of an extracted package.
set -e
export PATH=/usr/sbin:/usr/bin
case $1 in
kernel) sh kernel-check.sh /usr/lib/shoal/build/native /var/tmp ;;
start)
  # As systemd and udev do.
  mount --make-rshared /
  modprobe -a virtio_net loop btrfs overlay
  hostname arm
  ip address add "$2/24" dev eth0
  ip link set eth0 up
  shoald >/tmp/shoald.log 2>&1 &
  until [ -S /run/shoal/shoal.sock ]; do kill -0 $!; sleep 1; done ;;
import)
  mkdir -p /tmp/image/bin; cp /bin/busybox /tmp/image/bin/
  tar -C /tmp/image -c . | shoal import - "$2" ;;
*) echo "arm64.sh: no part '$1'" >&2; exit 2 ;;
esac
