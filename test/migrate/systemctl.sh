#!/bin/bash
# systemctl for the hosts of swarm-lab.ts, which have no systemd. test/vm/swarm-import.sh runs the real one. A unit is the executable
# /usr/local/lib/units/UNIT; a socket unit is part of its service.
verb=$1; shift
units=(); waits=1; property=
while [ $# -gt 0 ]; do
  case $1 in
  --no-block) waits= ;;
  --property) property=$2; shift ;;
  --no-reload | --value) ;;
  -*) echo "systemctl: unrecognized option '$1'" >&2; exit 1 ;;
  *) units+=("$1") ;;
  esac
  shift
done
is_active() { [ -s "/run/$1.pid" ] && kill -0 "$(cat "/run/$1.pid")" 2>/dev/null; }
start() {
  [ ! -L "/etc/systemd/system/$1" ] || { echo "Failed to start $1: Unit $1 is masked." >&2; exit 1; }
  [ -x "/usr/local/lib/units/$1" ] || { echo "Failed to start $1: Unit $1 not found." >&2; exit 5; }
  is_active "$1" || { setsid "/usr/local/lib/units/$1" >>"/var/lib/$1.log" 2>&1 </dev/null & echo $! >"/run/$1.pid"; }
}
stop() {
  is_active "$1" || return 0
  [ "$(cat "/run/$1.stopping" 2>/dev/null)" = "$(cat "/run/$1.pid")" ] || { kill "$(cat "/run/$1.pid")"; cp "/run/$1.pid" "/run/$1.stopping"; }
  while [ "$waits" ] && is_active "$1"; do sleep 0.05; done
}
for unit in "${units[@]}"; do
  case $verb in
  start) start "$unit" ;;
  stop) stop "$unit" ;;
  restart) stop "$unit"; start "$unit" ;;
  mask) mkdir -p /etc/systemd/system; ln -sf /dev/null "/etc/systemd/system/$unit" ;;
  unmask) rm -f "/etc/systemd/system/$unit" ;;
  show) if [ "$property" = FragmentPath ]; then echo "/usr/local/lib/units/$unit"; elif is_active "$unit"; then echo active; else echo inactive; fi ;;
  *) echo "Unknown command verb $verb." >&2; exit 1 ;;
  esac
done
