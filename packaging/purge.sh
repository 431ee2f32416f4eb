#!/bin/sh
# Removes Shoal's data except the volumes, its configuration, and the group if the installation created it and it has no members.
set -eu
data=/var/lib/shoal
made_group=$([ -e $data/.made-group ] && echo yes || echo no)
# A volume may be a mount of something that is not Shoal's: nothing is removed through one.
awk -v dir="$data/" 'index($5, dir) == 1 { print $5 }' /proc/self/mountinfo | sort -r | while read -r mount; do
  umount "$(printf '%b' "$mount")" || { echo "$mount is in use: $data stays; remove it when nothing is mounted there" >&2; exit 1; }
done
if [ -n "$(find $data/volumes/ -mindepth 2 -print -quit 2>/dev/null)" ]; then
  # A later installation needs the file `format` to read the volumes.
  find $data/ -mindepth 1 -maxdepth 1 ! -name volumes ! -name format -exec rm -rf --one-file-system {} +
  echo "the volumes are still in $data/volumes: to delete their data, remove $data" >&2
else
  # $data itself may be a disk of its own: then it stays as an empty directory.
  rm -rf --one-file-system $data || [ -z "$(ls -A $data)" ]
fi
rm -rf --one-file-system /etc/shoal /run/shoal
! grep -qs '^# Written by shoal:' /usr/local/bin/docker || rm /usr/local/bin/docker
if [ $made_group = yes ] && [ "$(getent group docker | cut -d: -f4)" = '' ] && ! command -v dockerd >/dev/null; then
  groupdel docker || true # some user's own group by now
fi
