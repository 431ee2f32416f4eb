#!/bin/sh
# Removes what install.sh has installed. Containers are stopped; volumes stay, and so do images and settings unless --purge is given.
#   sudo /usr/local/lib/shoal/uninstall.sh [--purge]
set -eu
lib=$(dirname "$(readlink -f "$0")")
prefix=${lib%/lib/shoal}
fail() { echo "uninstall.sh: $*" >&2; exit 1; }
case ${1-} in
'' | --purge) ;;
-h | --help) sed -n '2,3s/^# *//p' "$0"; exit 0 ;;
*) fail "unknown argument \"$1\": only --purge is known" ;;
esac
[ "$(id -u)" = 0 ] || fail "run this as root"
[ "$prefix" != "$lib" ] && [ -x "$lib/bin/end" ] || fail "$lib is no installed Shoal: run the uninstall.sh in its lib/shoal"

"$lib/bin/end"
if [ -d /run/systemd/system ]; then
  systemctl disable --quiet shoald.socket shoald.service 2>/dev/null || true
  rm -f /etc/systemd/system/shoald.service /etc/systemd/system/shoald.socket /etc/systemd/system/shoal.slice
  systemctl daemon-reload
fi
purge=$(cat "$lib/purge.sh")
while read -r file; do rm -f "$prefix/$file"; done <"$lib/shared-files"
rm -rf "$prefix/share/doc/shoal" "$prefix/share/shoal" "$lib"
rm -f "$prefix/bin/shoal" "$prefix/bin/shoald" /etc/needrestart/conf.d/shoal.conf
rmdir /etc/needrestart/conf.d /etc/needrestart 2>/dev/null || true
if [ "${1-}" = --purge ]; then sh -c "$purge"; else echo "images, volumes and containers are still in /var/lib/shoal, settings in /etc/shoal"; fi
