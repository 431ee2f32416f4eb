#!/usr/bin/env bash
# uml-kernel.sh: User-Mode Linux as kernel-uml-HASH/linux in the cache. It is a copy of the kernel that SHOAL_VM_UML_KERNEL names,
# which may be compressed with xz. Without that setting, it is compiled from the source in trixie-backports with ../uml/kernel.config.
set -euo pipefail
. "$(dirname "$0")/cache.sh"
config=$(realpath "$(dirname "$0")/../uml/kernel.config") built=${SHOAL_VM_UML_KERNEL-}
[ -z "$built" ] || [ -f "$built" ] || { echo "SHOAL_VM_UML_KERNEL names $built, which is not a file" >&2; exit 1; }
need mkfs.ext4:e2fsprogs xz:xz-utils
name=kernel-uml-$(md5sum <"${built:-$config}" | cut -c1-8)
make_once "$name" "$name/linux"
out=$cache/$name.new
mkdir "$out"

compile() (
  need gcc:gcc make:make flex:flex bison:bison bc:bc
  echo "compiling User-Mode Linux, which takes about half an hour of CPU time; SHOAL_VM_UML_KERNEL can name a built kernel" >&2
  suite_apt trixie-backports
  mkdir "$out/source"; cd "$out/source"
  apt-get "${apt[@]}" download "$(apt-cache "${apt[@]}" depends linux-source | awk '$1 == "Depends:" { print $2 }')"
  dpkg-deb --fsys-tarfile ./*.deb | tar -xO --wildcards '*/linux-source-*.tar.xz' |
    tar -xJ --strip-components=1 --exclude='*/drivers/gpu/drm/amd/include' --exclude='*/arch/arm*/boot'
  grep -v '^#' "$config" | tr -s ' ' '\n' | sed '/=/!s/$/=y/; s/^/CONFIG_/' >wanted.config
  make -s ARCH=um KCONFIG_ALLCONFIG=wanted.config allnoconfig
  grep -vxFf .config wanted.config | sed 's/^/not in this kernel: /' || true
  nice make -s ARCH=um -j"$(nproc)" linux
  strip -o "$out/linux" linux
  rm -r "$out/source"
)

case $built in
'') compile >&2 ;;
*.xz) xz -dc "$built" >"$out/linux" ;;
*) cp "$built" "$out/linux" ;;
esac
chmod 755 "$out/linux"
mv "$out" "$cache/$name"
