#!/bin/sh
# Installs or upgrades Shoal on a distribution without a package. Containers keep running.
#   sudo ./install.sh [--prefix /usr/local]
set -eu
cd "$(dirname "$(readlink -f "$0")")"
prefix=/usr/local
fail() { echo "install.sh: $*" >&2; exit 1; }
while [ $# -gt 0 ]; do
  case $1 in
  --prefix) [ $# -gt 1 ] || fail "--prefix needs a directory"; prefix=$2; shift 2 ;;
  --prefix=*) prefix=${1#*=}; shift ;;
  -h | --help) sed -n '2,3s/^# *//p' "$0"; exit 0 ;;
  *) fail "unknown argument \"$1\": only --prefix DIR is known" ;;
  esac
done
case $prefix in /?*) prefix=${prefix%/} ;; *) fail "--prefix \"$prefix\": give an absolute directory" ;; esac
case $prefix in *[!A-Za-z0-9/._+-]*) fail "--prefix \"$prefix\": units cannot name it; use letters, digits and / . _ + -" ;; esac

# What is missing, all at once.
[ "$(id -u)" = 0 ] || fail "run this as root: it installs units and starts the daemon"
lib=$prefix/lib/shoal
[ "$prefix" = /usr ] || [ ! -e /usr/lib/shoal/bin/shoald ] || fail "Shoal is installed by a package in /usr/lib/shoal: remove that first, its data stays"
error=$(usr/lib/shoal/runtime/node --version 2>&1 >/dev/null) || fail "this is for Linux on @MACHINE@ with libstdc++ and glibc 2.31 or newer: $error"

getent group docker >/dev/null || {
  groupadd --system docker
  mkdir -p -m 0710 /var/lib/shoal
  touch /var/lib/shoal/.made-group
}

# Replace the old version as a whole, so that no obsolete file remains.
mkdir -p "$prefix/lib" "$prefix/bin" /etc/shoal
rm -rf "$lib.new" "$lib.old"
cp -R usr/lib/shoal "$lib.new"
cp uninstall.sh purge.sh "$lib.new/"
[ ! -e "$lib" ] || mv "$lib" "$lib.old"
mv "$lib.new" "$lib"
rm -rf "$lib.old"
ln -sf ../lib/shoal/bin/shoal ../lib/shoal/bin/shoald "$prefix/bin/"
cp -R usr/share "$prefix/"
[ -e /etc/shoal/daemon.json ] || cp etc/shoal/daemon.json /etc/shoal/
needrestart=etc/needrestart/conf.d/shoal.conf
[ -e /$needrestart ] || install -D -m 644 $needrestart /$needrestart
# Where SELinux is on, programs have a type of their own.
if command -v selinuxenabled >/dev/null && selinuxenabled; then
  chcon -R -t bin_t "$lib/bin" "$lib/runtime" || echo "SELinux: $lib/bin and $lib/runtime could not be marked as programs" >&2
fi

if [ -d /run/systemd/system ]; then
  for unit in usr/lib/systemd/system/*; do
    sed "s|/usr/bin/shoald|$prefix/bin/shoald|g; s|/usr/share/doc|$prefix/share/doc|g" "$unit" >"/etc/systemd/system/${unit##*/}"
  done
  systemctl daemon-reload
  systemctl enable --quiet shoald.socket shoald.service
  # Keep containers running across this restart, regardless of live-restore.
  [ ! -d /run/shoal ] || echo keep >/run/shoal/when-stopped
  # The socket unit is never restarted: containers that mount its file would keep the old one.
  systemctl start shoald.socket
  systemctl restart shoald.service || fail "installed, but failed to start shoald; see journalctl -u shoald, and check the host with shoald --check"
  echo "Shoal is installed in $lib and runs: shoal run, or docker run"
else
  "$prefix/bin/shoald" --check || true
  echo "Shoal is installed in $lib. There is no systemd here: have your init system start $prefix/bin/shoald"
fi
echo "To remove it: $lib/uninstall.sh"
