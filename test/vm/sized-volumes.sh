#!/bin/sh
# The guest's part in sized-volumes-vm.soak.ts, on the root `build`.
set -e
volumes=/var/lib/shoal/volumes
case $1 in
install)
  # As systemd does.
  mount --make-rshared /
  mkdir -p /usr/local /srv/media /tmp/image/bin; ln -s /run/vm/tools /usr/local/sbin; cp /bin/busybox /tmp/image/bin/
  /sbin/modprobe -a loop crc32c_generic btrfs overlay virtio_console
  until [ -e /dev/vport*p1 ]; do sleep 1; done
  ./guest-agent-*/qemu-ga --daemonize --statedir /run --path /dev/vport*p1
  echo "Linux $(uname -r), $(./guest-agent-*/qemu-ga --version)" ;;
start)
  shoald --bridge none --iptables=false --ip6tables=false --live-restore --pidfile /run/shoald.pid >>/tmp/shoald.log 2>&1 &
  until [ -S /run/shoal/shoal.sock ] && shoal version >/dev/null 2>&1; do kill -0 $!; sleep 2; done ;;
stop)
  pid=$(cat /run/shoald.pid); kill "$pid"
  while [ -e "/proc/$pid" ]; do sleep 1; done ;;
run)
  tar -C /tmp/image -c . | shoal import - busybox
  shoal volume create --label shoal.size=512M data
  shoal volume create --opt type=none --opt o=bind --opt device=/srv/media media
  shoal run -d --pull never --network none -v data:/data -v media:/media busybox \
    /bin/busybox sh -c 'while echo row >>/data/rows; do /bin/busybox sleep 0.5; done' ;;
writes)
  rm -f $volumes/data/_data/rows
  until [ -s $volumes/data/_data/rows ]; do sleep 1; done ;;
received)
  top=$volumes/data/fs
  tools/btrfs subvolume snapshot -r $top/live $top/sent
  /usr/lib/shoal/build/native/shoal-layer set-received --root $top/sent
  tools/btrfs subvolume show $top/sent | grep -E 'Received UUID:\s+[0-9a-f]{8}'
  tools/btrfs subvolume delete $top/sent ;;
bind) mount --bind /srv/media "$(mktemp -d)" ;;
trim)
  tools/fstrim --all || true
  [ $(($(stat -c '%b * %B >= %s' $volumes/data/volume.img))) = 1 ] ;;
balance)
  cd $volumes/data/_data
  n=0; while /run/vm/tools/fallocate --length 8M fill-$n; do n=$((n + 1)); done
  sync; before=$(cat /sys/fs/btrfs/*/allocation/data/total_bytes)
  rm fill-*[02468]; sync
  until [ $((before - $(cat /sys/fs/btrfs/*/allocation/data/total_bytes))) -gt 32000000 ]; do sleep 2; done ;;
*) echo "sized-volumes.sh: no part '$1'" >&2; exit 2 ;;
esac
