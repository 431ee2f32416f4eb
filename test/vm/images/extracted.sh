#!/usr/bin/env bash
# extracted.sh IMAGE PACKAGE.deb: a root file system with a Shoal package of any architecture, its dependencies in Debian 13, and busybox as init.
# The packages are only extracted, since their maintainer scripts would need emulation.
set -euo pipefail
. "$(dirname "$0")/cache.sh"
need mkfs.ext4:e2fsprogs /bin/busybox:busybox-static
image=$1 package=$(realpath "${2:?usage: extracted.sh IMAGE PACKAGE.deb}")
architecture=$(dpkg-deb --field "$package" Architecture)
depends="$(dpkg-deb --field "$package" Depends), bash, btrfs-progs, busybox-static, coreutils, dash, findutils, kmod, util-linux"

# Prints the directory with the extracted dependencies.
dependencies() (
  set -e
  name=extracted-$architecture-$(md5sum <<<"$depends" | cut -c1-8)
  make_once "$name" "$name"
  new=$cache/$name.new
  mkdir -p "$new"/{debs/partial,usr/{bin,sbin,lib/modules},proc,sys,dev,run,tmp,root,var/tmp}
  for d in bin sbin lib; do ln -s "usr/$d" "$new/$d"; done
  suite_apt trixie "$architecture"
  apt-get "${apt[@]}" -o Dir::Cache::archives="$new/debs" satisfy --download-only --no-install-recommends -y "$depends" >&2
  for deb in "$new"/debs/*.deb; do dpkg-deb --fsys-tarfile "$deb" | tar -x --keep-directory-symlink -C "$new"; done
  rm -r "$new"/{debs,var/run,usr/share/{doc,locale,man}}
  for applet in $(/bin/busybox --list); do [ -e "$new/bin/$applet" ] || [ -e "$new/sbin/$applet" ] || ln -sf busybox "$new/bin/$applet"; done
  ln -s ../bin/busybox "$new/sbin/init"
  ln -s ../run "$new/var/run"
  mv "$new" "$cache/$name"
)

dir=$image.new; trap 'rm -rf "$dir"' EXIT
base=$(dependencies)
cp -a "$base" "$dir"
dpkg-deb --extract "$package" "$dir"
. "$(dirname "$0")/busybox-root.sh"
