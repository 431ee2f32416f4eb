#!/bin/sh
# Downloads or installs one version of the package shoal (docs/internals/maintenance.md). The daemon runs a copy of this
# script in the transient unit shoal-upgrade.service, so that it outlives the daemon and the package that it came from.
#
#   upgrade.sh download|install VERSION ROLLBACK_VERSION PACKAGE_DIR RUN_DIR EXEC_ROOT [UPLOAD]
#
# UPLOAD is a package of VERSION with the name SHA256.deb. With it, no apt source is used.
# ROLLBACK_VERSION is "none" if the old package is never installed again. The last action is to write RUN_DIR/result:
# "ok", or a line that says what failed. A daemon that works writes "VERSION PID" to RUN_DIR/ready.
set -u
action=$1 version=$2 rollback_version=$3 packages=$4 run=$5 exec_root=$6 upload=${7:-}
export LC_ALL=C DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1
# The daemon's proxies, as NAME=VALUE. They may have passwords, and every user can read a unit's environment.
[ ! -f "$run/proxies" ] || while IFS= read -r variable; do export "$variable"; done <"$run/proxies"

# In seconds: how long to wait for dpkg's lock and for the new daemon, and how long that has to keep running.
lock_timeout=${SHOAL_LOCK_TIMEOUT:-300}
start_timeout=${SHOAL_START_TIMEOUT:-300}
stable_time=${SHOAL_STABLE_TIME:-15}
# How often systemd may restart the new daemon.
restarts_max=3

work=
trap '[ -z "$work" ] || rm -rf "$work"' EXIT

finish() {
  echo "$1"
  echo "$1" >"$run/result.tmp" && mv "$run/result.tmp" "$run/result"
  exit 0
}

# Runs a command with its output in the journal, and in a file for `errors`.
logged() {
  "$@" >"$run/output" 2>&1
  status=$?
  cat "$run/output"
  return $status
}

# The errors of the last logged command, as one line.
errors() {
  { grep -E '^(E: |W: GPG error|W: An error occurred|W: OpenPGP|W: Failed to fetch|dpkg: error|dpkg-deb: error)|Depends: |No space left' "$run/output" ||
    tail -n 1 "$run/output"; } | head -n 3 | tr -s ' \n' ' ' | sed 's/^ //; s/ $//'
}

package_of() { echo "$packages/shoal_$1.deb"; }

# apt refuses a default release that none of its sources has, and the host's sources are hidden here.
apt_get() { apt-get -q -o APT::Default-Release= -o Dir::Cache::pkgcache= -o Dir::Cache::srcpkgcache= "$@"; }

# Reads the sources into empty lists, so that their signatures are checked now and the host's own lists stay as they are.
apt_sources() {
  set -- -o "Dir::State::Lists=$work/lists" \
    -o Acquire::AllowInsecureRepositories=false -o APT::Get::AllowUnauthenticated=false -o Acquire::Languages=none "$@"
  [ ! -d "$work/sources" ] || set -- -o Dir::Etc::SourceList=/dev/null -o "Dir::Etc::SourceParts=$work/sources" "$@"
  apt_get "$@"
}

# Without sources: an installation needs no network, and changes no other package.
apt_local() {
  apt_get -y -o Dir::Etc::SourceList=/dev/null -o Dir::Etc::SourceParts=/dev/null \
    --allow-change-held-packages -o "DPkg::Lock::Timeout=$lock_timeout" \
    -o Dpkg::Options::=--force-confdef -o Dpkg::Options::=--force-confold "$@"
}

update_lists() {
  [ -z "$work" ] || return 0
  work=$(mktemp -d /var/tmp/shoal-upgrade.XXXXXX 2>"$run/output") &&
    logged mkdir -p "$work/lists/partial" "$work/download" || finish "failed to create a directory: $(errors)"
  chmod 755 "$work"
  chown _apt "$work/download"
  # The manual's source is enough, if the host has it.
  eval "$(apt-config shell parts Dir::Etc::SourceParts/d)"
  for source in "${parts}shoal.sources" "${parts}shoal.list"; do
    [ ! -f "$source" ] || { mkdir -p "$work/sources" && cp "$source" "$work/sources/"; }
  done
  # Another source may fail without harm. The errors matter only if the package is then missing.
  logged apt_sources update
  update_errors=
  ! grep -qE '^(E: |W: GPG|W: An error|W: OpenPGP|W: Failed)' "$run/output" || update_errors=$(errors)
}

# fetch VERSION DESCRIPTION [REMEDY]
fetch() {
  update_lists
  if ! (cd "$work/download" && logged apt_sources download "shoal=$1"); then
    [ -z "$update_errors" ] || finish "failed to download $2: $update_errors"
    ! grep -qE "was not found|Unable to locate|Can't find a source|has no candidate" "$run/output" ||
      finish "no apt source has $2: see apt-cache policy shoal${3:-}"
    finish "failed to download $2: $(errors)"
  fi
  file=$(package_of "$1")
  logged mv "$work"/download/shoal_*.deb "$file.tmp" && logged sync -f "$file.tmp" && logged mv "$file.tmp" "$file" || {
    rm -f "$file.tmp"
    finish "failed to store $2: $(errors)"
  }
}

# require_space DIRECTORY KIB
require_space() {
  free=$(df -Pk "$1" | awk 'NR == 2 { print $4 }')
  [ "$free" -gt "$2" ] ||
    finish "the disk is full: ${1#"${DPKG_ROOT:-}"} needs $(($2 / 1024 + 1)) MiB, and $((free / 1024)) MiB are free"
}

# Checks the uploaded package, and links it into the package directory.
use_upload() {
  [ -f "$upload" ] && [ "$(sha256sum <"$upload")" = "$(basename "$upload" .deb)  -" ] ||
    finish "the uploaded package of $version is missing or damaged: run the same command again"
  file=$(package_of "$version")
  rm -f "$file"
  logged ln "$upload" "$file" && logged sync -f "$packages" || finish "failed to store version $version: $(errors)"
}

# Copies the files and the control data of the installed package to $work/tree.
#
# The configuration files, which are those in /etc, are left out, so dpkg keeps them as they are. If the package had the
# operator's daemon.json, dpkg would take that for unmodified, and replace it at the next upgrade.
copy_installed() (
  umask 022
  mkdir -p "$work/tree/DEBIAN" && chmod g-s "$work/tree" "$work/tree/DEBIAN" && cd "$work/tree" &&
    dpkg-query --status shoal >../status && dpkg-query --listfiles shoal >../paths &&
    awk '/^[^ ]/ { skip = /^(Status|Conffiles|Config-Version):/ } !skip' ../status >DEBIAN/control || exit 1
  for name in $(dpkg-query --control-list shoal); do
    case $name in conffiles | md5sums) continue ;; esac
    dpkg-query --control-show shoal "$name" >"DEBIAN/$name" && chmod 755 "DEBIAN/$name" || exit 1
  done
  # A directory of the package may be a symbolic link on this host, so the list says what is a directory.
  sed -n 's|^/\(.*\)/[^/]*$|\1|p' ../paths | sort -u >../directories && xargs -d '\n' mkdir -p <../directories &&
    cd "${DPKG_ROOT:-}/" || exit 1
  # Minimal images have dpkg leave out the documentation.
  sed -n 's|^/||p' "$work/paths" | grep -vxF -e . -f "$work/directories" | grep -v '^etc/' | while IFS= read -r path; do
    if [ -L "$path" ] || [ -f "$path" ]; then printf '%s\n' "$path"; fi
  done | xargs -d '\n' cp --no-dereference --preserve=mode,timestamps --parents -t "$work/tree"
)

# Builds a package of the installed version from its files, as dpkg-repack does, for a rollback without an apt source.
repack_installed() {
  [ "$(dpkg-query -W -f '${db:Status-Status}' shoal)" = installed ] ||
    finish "the installation of $installed is incomplete: run dpkg --configure -a"
  size=$(dpkg-query -W -f '${Installed-Size}' shoal)
  require_space "$packages" $((${size:-0} * 2))
  work=$packages/repack
  logged copy_installed && logged env TMPDIR="$work" dpkg-deb -Zgzip -z1 --build "$work/tree" "$work/shoal.deb" &&
    logged sync -f "$work/shoal.deb" && logged mv "$work/shoal.deb" "$(package_of "$installed")" && logged sync -f "$packages" ||
    finish "failed to save the installed version $installed, which a rollback needs: $(errors); correct that, or use --no-rollback"
  rm -rf "$work"
}

is_upgrade() { dpkg --compare-versions "$version" gt "$installed"; }

check_rollback() {
  [ "$rollback_version" != none ] && is_upgrade || return 0
  oldest=$(dpkg-deb --field "$(package_of "$version")" Shoal-Rollback-Min)
  dpkg --compare-versions "$rollback_version" ge "${oldest:-$version}" ||
    finish "$version cannot be rolled back to $rollback_version: make a backup, and upgrade with --no-rollback"
}

check_installable() {
  file=$(package_of "$version")
  logged apt_local check || finish "apt cannot install packages: $(errors)"
  logged apt_local --simulate --allow-downgrades --no-remove install "$file" ||
    finish "$version cannot be installed: $(errors)"
  # dpkg keeps the old files until all new ones are unpacked.
  needed=$(dpkg-deb --field "$file" Installed-Size)
  require_space "${DPKG_ROOT:-}/usr/lib/shoal" "${needed:-0}"
}

download() {
  for file in "$packages"/*; do
    case $file in
      "$(package_of "$version")" | "$(package_of "$installed")" | "$(package_of "$rollback_version")") ;;
      *) rm -rf "$file" ;;
    esac
  done
  if [ -n "$upload" ]; then
    use_upload
  # A rollback uses the packages that the upgrade has verified, so it works without the source.
  elif is_upgrade; then
    fetch "$version" "version $version" ", or use --package FILE"
  elif [ ! -f "$(package_of "$version")" ]; then
    fetch "$version" "version $version"
  fi
  check_rollback
  if [ "$rollback_version" != none ] && [ ! -f "$(package_of "$installed")" ]; then
    if [ -n "$upload" ]; then
      repack_installed
    else
      fetch "$installed" "the installed version $installed, which a rollback needs" ", or use --no-rollback"
    fi
  fi
  check_installable
  finish ok
}

unit_property() { systemctl show --value -p "$1" shoald.service; }

# The package's postinst succeeds even if the daemon does not start. Sets `failure`.
wait_for_daemon() {
  waited=0 stable=0 last_pid=
  while [ "$stable" -lt "$stable_time" ]; do
    pid=$(unit_property MainPID)
    if [ "$pid" = "$last_pid" ] && [ "$(cat "$run/ready" 2>/dev/null)" = "$1 $pid" ]; then
      stable=$((stable + 1))
    else
      stable=0
      failure="exits (see journalctl -u shoald)"
      [ "$(unit_property ActiveState)" != failed ] && [ "$(unit_property NRestarts)" -lt "$restarts_max" ] || return 1
      failure="was not ready after $start_timeout s (see journalctl -u shoald)"
      [ "$waited" -lt "$start_timeout" ] || return 1
    fi
    last_pid=$pid waited=$((waited + 1))
    sleep 1
  done
}

selection() { dpkg-query -W -f '${db:Status-Want}' shoal; }

# An installation clears the hold. dpkg does not wait for its lock, which another program may have taken since.
restore_hold() {
  attempts=0
  while [ "$initial_selection" = hold ] && [ "$(selection)" != hold ] && [ "$attempts" -le "$lock_timeout" ]; do
    echo shoal hold | dpkg --set-selections || sleep 1
    attempts=$((attempts + 1))
  done
}

install_package() {
  rm -f "$run/ready"
  systemctl reset-failed shoald.service shoald.socket
  echo keep >"$exec_root/when-stopped"
  logged apt_local --allow-downgrades --no-remove --reinstall install "$(package_of "$1")"
  status=$?
  # Left behind if no daemon was stopped. It must not keep containers running at the host's shutdown.
  rm -f "$exec_root/when-stopped"
  restore_hold
  return $status
}

install() {
  [ -f "$(package_of "$version")" ] || finish "the package of $version was removed after its download"
  initial_selection=$(selection)
  check_installable
  if ! install_package "$version"; then
    reason="failed to install $version: $(errors)"
    [ "$(dpkg-query -W -f '${Version} ${db:Status-Status}' shoal)" != "$installed installed" ] ||
      finish "$installed is still installed: $reason"
  elif wait_for_daemon "$version"; then
    [ "$initial_selection" != hold ] || [ "$(selection)" = hold ] ||
      finish "$version is installed, but no longer on hold: run apt-mark hold shoal"
    finish ok
  else
    reason="the daemon of $version $failure"
  fi
  [ "$rollback_version" != none ] || finish "$reason"
  install_package "$installed" || finish "$reason; failed to reinstall $installed: $(errors); run dpkg --configure -a"
  wait_for_daemon "$installed" || finish "$reason; $installed was reinstalled, but its daemon $failure"
  finish "it returned to $installed, because $reason"
}

installed=$(dpkg-query -W -f '${Version}' shoal) || finish "the package shoal is not installed"
case $action in
  download) download ;;
  install) install ;;
  *) finish "unknown action $action" ;;
esac
