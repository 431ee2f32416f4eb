#!/bin/sh
# /usr/lib/shoal/bin/end: runs before Shoal is removed. Stops the daemon, stops containers gracefully, and removes their
# state from the kernel and /run. Data stays in /var/lib/shoal.
set -eu
daemon=$(dirname "$(readlink -f "$0")")/shoald
[ ! -d /run/shoal ] || echo end >/run/shoal/when-stopped
if [ -d /run/systemd/system ]; then
  systemctl stop shoald.socket shoald.service
  systemctl stop shoal-containers.service shoal.slice 2>/dev/null || true # made by the daemon, if it ever ran
fi
# Started by other means.
pid=$(cat /run/shoal.pid 2>/dev/null || true)
if [ -n "$pid" ] && tr '\0' ' ' <"/proc/$pid/cmdline" 2>/dev/null | grep -q '/daemon/start.js'; then
  kill "$pid"
  while [ -e "/proc/$pid" ]; do sleep 0.1; done
fi
[ ! -d /run/shoal ] || "$daemon" --teardown
[ "$(readlink /run/docker.sock)" != /run/shoal/shoal.sock ] || rm /run/docker.sock
rmdir /run/shoal 2>/dev/null || true
