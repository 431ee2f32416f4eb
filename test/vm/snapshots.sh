#!/bin/sh
# The machine's part in snapshots-vm.soak.ts, on the root `build`.
set -eu
PATH=/run/vm/tools:$PATH
build=/usr/lib/shoal/build
layer=$build/native/shoal-layer

# Mounts a file system with the layout of a sized volume.
create() {
  mkdir "/var/tmp/$1"; truncate -s 256M "/var/tmp/$1.img"
  mkfs.btrfs --quiet --metadata single --sectorsize 4096 --nodesize 4096 "/var/tmp/$1.img" >/dev/null
  $layer loop-mount --source "/var/tmp/$1.img" --root "/var/tmp/$1" 2>/dev/null
}

# send NAME [-p PARENT]
send() {
  name=$1; shift
  btrfs subvolume snapshot -r live "$name" >/dev/null
  btrfs send -q "$@" "$name" | node --input-type=module -e "
    import { pipeline } from 'node:stream/promises'
    import { withHoles } from '$build/src/runtime/volume/send-holes.js'
    await pipeline(process.stdin, withHoles, process.stdout)" | btrfs receive --chroot ../standby >/dev/null
}

write() { dd if=/dev/urandom of="live/_data/$1" bs=1M seek="$2" count="$3" conv=notrunc 2>/dev/null; }

case $1 in
setup)
  modprobe -a loop btrfs
  create home; create standby
  btrfs subvolume create /var/tmp/home/live >/dev/null; mkdir /var/tmp/home/live/_data
  echo "Linux $(uname -r), $(btrfs --version | head -1)" ;;
changes) $build/native/detect-changes $layer /var/tmp/home ;;
holes)
  cd /var/tmp/home
  btrfs subvolume delete live/_data/nested >/dev/null; rm -r live/_data/*
  write sparse 0 8; write shortened 0 2; truncate -s 64M live/_data/sparse
  send first
  write sparse 20 1; /run/vm/tools/fallocate --punch-hole --offset 5000 --length 4M live/_data/sparse
  truncate -s 5 live/_data/shortened; truncate -s 3000001 live/_data/shortened
  send second -p first
  for file in sparse shortened; do cmp live/_data/$file ../standby/second/_data/$file; done
  sync
  [ "$(ls ../standby/second)" = _data ] && [ "$(du -sm ../standby/second | cut -f1)" -le 6 ]
  echo 'ok: changed holes stay holes' ;;
*) echo "snapshots.sh: no part '$1'" >&2; exit 2 ;;
esac
