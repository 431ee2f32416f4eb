#!/usr/bin/env bash
# kernel.sh SUITE: a Debian suite's kernel for virtual machines (bullseye 5.10, bookworm 6.1, trixie 6.12, trixie-backports newer) as
# kernel-SUITE/{vmlinuz,initrd,modules.img,version} in the cache. The initrd mounts the first disk as root and the second as the kernel's modules.
# SUITE-arm64 and SUITE-arm64-16k are its kernels for ARM64, with pages of 4 and 16 KiB.
set -euo pipefail
. "$(dirname "$0")/cache.sh"
kernel=${1:?usage: kernel.sh SUITE}
suite=${kernel%-arm64*}
case $kernel in
*-arm64) package=linux-image-cloud-arm64 architecture=arm64 qemu=qemu-system-aarch64:qemu-system-arm ;;
*-arm64-16k) package=linux-image-arm64-16k architecture=arm64 qemu=qemu-system-aarch64:qemu-system-arm ;;
*) package=linux-image-cloud-amd64 architecture= qemu=qemu-system-x86_64:qemu-system-x86 ;;
esac
need $qemu mkfs.ext4:e2fsprogs
make_once "kernel-$kernel" "kernel-$kernel/version"
need depmod:kmod cpio:cpio xz:xz-utils zstd:zstd
out=$cache/kernel-$kernel.new; modules=$out/modules early=$out/early
mkdir -p "$out/debs" "$modules/lib" "$early/bin" "$early/modules"

suite_apt "$suite" $architecture
# The package that follows the suite's kernel depends on the kernel itself, and that one on its modules where they are a package of their own
depends() { apt-cache "${apt[@]}" depends "$1" | awk '$1=="Depends:" && $2 ~ /^linux-(image|modules)-[0-9]/ {print $2}'; }
image=$(depends $package)
[ -n "$image" ] || { echo "$suite has no package $package" >&2; exit 1; }
(cd "$out/debs" && apt-get "${apt[@]}" download busybox-static $image $(depends "$image"))
for deb in "$out"/debs/*.deb; do dpkg -x "$deb" "$out/tree"; done
mv "$out"/tree/boot/vmlinuz-* "$out/vmlinuz"
found=$(find "$out/tree" -name modules.order); version=$(basename "$(dirname "$found")")
mv "$(dirname "$(dirname "$found")")" "$modules/lib/modules"
# Drivers for physical hardware, which only a kernel other than the cloud's has. depmod would decompress them all
rm -rf "$modules/lib/modules/$version"/kernel/{sound,drivers/{gpu,iio,media,net/wireless,usb}}
depmod -b "$modules" "$version"

# What has to be loaded before there is a root: the disks and their file system, each after what it needs
for name in virtio_pci virtio_blk ext4; do
  modprobe -d "$modules" -S "$version" --show-depends "$name" | awk '$1=="insmod" {print $2}'
done | awk '!seen[$0]++' | { n=100; while read -r file; do
  n=$((n + 1)); to=$early/modules/$n-$(basename "${file%.?z}" .zst)
  case $file in *.xz) xz -dc "$file" >"$to" ;; *.zst) zstd -qdc "$file" >"$to" ;; *) cp "$file" "$to" ;; esac
done; }
cp "$(find "$out/tree" -path '*/bin/busybox' -type f)" "$early/bin/"
cat >"$early/init" <<'INIT'
#!/bin/busybox sh
b=/bin/busybox
$b mkdir -p /dev /proc /sys /root
$b mount -t devtmpfs dev /dev; $b mount -t proc proc /proc; $b mount -t sysfs sys /sys
for m in /modules/*; do $b insmod "$m"; done
$b mount -t ext4 /dev/vda /root && $b mkdir -p /root/usr/lib/modules && $b mount -t ext4 -o ro /dev/vdb /root/usr/lib/modules || $b poweroff -f
$b umount /proc /sys
exec $b switch_root /root /sbin/init
INIT
chmod +x "$early/init"
(cd "$early" && find . | cpio -o -H newc --quiet | gzip -1) >"$out/initrd"
mkfs.ext4 -q -O ^has_journal -m 0 -d "$modules/lib/modules" "$out/modules.img" "$(($(du -sm "$modules" | cut -f1) * 5 / 4 + 20))M" >&2
rm -rf "$out/debs" "$out/tree" "$modules" "$early"
echo "$version" >"$out/version"
mv "$out" "$cache/kernel-$kernel"
