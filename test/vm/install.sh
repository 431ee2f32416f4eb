#!/bin/bash
# Installs Shoal in a Debian: the package that lies in this folder, or else the build that the machine was given as a disk. Then it makes an image
# `busybox`. Does only what is missing, so that every script may begin with it.
set -e
package=$(ls /run/vm/shoal_*.deb 2>/dev/null || true)
if [ -e /usr/bin/shoald ]; then :
elif [ -n "$package" ]; then
  apt-get install -y -qq "$package"
else
  mkdir -p /mnt/build /usr/lib/shoal /etc/shoal
  printf '%s /mnt/build ext4 ro 0 0\n/mnt/build/usr/lib/shoal /usr/lib/shoal none bind 0 0\n' "$(realpath /dev/vdd)" >>/etc/fstab; mount -a
  ln -s /usr/lib/shoal/runtime/node /usr/local/bin/node
  ln -s /usr/lib/shoal/bin/shoald /usr/lib/shoal/bin/shoal /usr/bin/
  cp /usr/lib/shoal/packaging/*.{service,socket,slice} /usr/lib/systemd/system/
  cp /usr/lib/shoal/packaging/daemon.json /etc/shoal/
  getent group docker >/dev/null || groupadd --system docker
  systemctl daemon-reload
  systemctl enable --now shoald.socket shoald.service || { journalctl --no-pager -u shoald; exit 1; }
fi
export DOCKER_HOST=unix:///run/shoal/shoal.sock
if ! docker image inspect busybox >/dev/null 2>&1; then
  d=$(mktemp -d); mkdir -p "$d"/{bin,tmp,etc,www}; cp /usr/bin/busybox "$d/bin/"
  for name in $("$d/bin/busybox" --list); do [ "$name" = busybox ] || ln -s busybox "$d/bin/$name"; done
  echo root:x:0:0::/:/bin/sh >"$d/etc/passwd"; echo hello >"$d/www/index.html"
  tar -C "$d" -c . | docker import --change 'CMD ["sh"]' - busybox; rm -r "$d"
fi
