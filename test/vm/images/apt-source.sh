#!/usr/bin/env bash
# apt-source.sh SUITE: an unsigned apt source with the packages that `swarm create` installs and their dependencies, as
# apt-source-SUITE in the cache. It replaces Debian's mirror for machines without a route to one.
set -euo pipefail
. "$(dirname "$0")/cache.sh"
suite=${1:?usage: apt-source.sh SUITE}
make_once "apt-source-$suite" "apt-source-$suite/Packages"
need dpkg-scanpackages:dpkg-dev
suite_apt "$suite"
new=$cache/apt-source-$suite.new
mkdir -p "$new/partial"
# The previous release installs wireguard-tools.
apt-get "${apt[@]}" -o Dir::Cache::archives="$new" install --download-only --no-install-recommends -y \
  btrfs-progs haproxy restic wireguard-tools >&2
(cd "$new" && dpkg-scanpackages . >Packages)
mv "$new" "$cache/apt-source-$suite"
