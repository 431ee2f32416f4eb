#!/usr/bin/env bash
# build.sh IMAGE: this build, with the Node that runs here and busybox, as the file system of a machine that runs agent.sh within seconds.
# A Debian takes usr/lib/shoal from it (install.sh).
set -euo pipefail
. "$(dirname "$0")/cache.sh"
need /bin/busybox:busybox-static mkfs.ext4:e2fsprogs modprobe:kmod
image=${1:?usage: build.sh IMAGE}; cd "$(dirname "$0")/../../.."
dir=$image.new; trap 'rm -rf "$dir"' EXIT
shoal=$dir/usr/lib/shoal
mkdir -p "$shoal/build" "$shoal/runtime" "$dir"/{usr/bin,usr/sbin,usr/lib64,usr/lib/modules,etc,proc,sys,dev,run,tmp,root,var/lib,var/tmp}
for d in bin sbin lib lib64; do ln -s "usr/$d" "$dir/$d"; done
ln -s ../run "$dir/var/run"

cp -a packaging "$shoal/"
if [ -n "${SHOAL_STAGED-}" ]; then
  # The program as packages have it, from scripts/staged.mjs: it starts much faster than from modules
  cp -a "$SHOAL_STAGED/." "$shoal/"
else
  cp -a bin package.json "$shoal/"
  cp -a build/.built build/src build/proto build/native build/cli "$shoal/build/"
  rm -rf "$shoal/build/native/obj" "$shoal/build/native/gen"
  node -p 'Object.entries(JSON.parse(fs.readFileSync("node_modules/.package-lock.json")).packages).filter(([, p]) => !p.dev).map(([path]) => path).join("\n")' |
    tar -c --exclude=.bin -T - | tar -x -C "$shoal"
fi
cp "$(node -p process.execPath)" "$shoal/runtime/node-program"
# Emulated, V8's compilers cost more than they bring: the daemon loads with half the work without them
printf '#!/bin/sh\nexec /usr/lib/shoal/runtime/node-program --no-opt --no-sparkplug "$@"\n' >"$shoal/runtime/node"
chmod +x "$shoal/runtime/node"; ln -s ../lib/shoal/runtime/node "$dir/usr/bin/node"

ln -s ../lib/shoal/bin/shoald ../lib/shoal/bin/shoal "$dir/usr/bin/"
cp /bin/busybox "$dir/bin/"
for name in $(/bin/busybox --list); do [ "$name" = busybox ] || ln -s busybox "$dir/bin/$name"; done
# busybox cannot read compressed modules
cp "$(command -v kmod)" "$dir/bin/"; ln -sf ../bin/kmod "$dir/sbin/modprobe"; ln -s ../bin/busybox "$dir/sbin/init"
# ldd fails for the static ones
{ ldd "$dir/bin/kmod" "$shoal/runtime/node-program" "$shoal"/build/native/* 2>/dev/null || true; } |
  awk '$2=="=>" && $3 ~ /^\// {print $3} $1 ~ /^\/lib.*\/ld-/ {print $1}' | sort -u | while read -r lib; do
  [ -e "$dir/$lib" ] || cp -L --parents "$lib" "$dir/"
done
. test/vm/images/busybox-root.sh
