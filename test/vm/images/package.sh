#!/usr/bin/env bash
# package.sh NAME: a package of Debian 12 without its dependencies, for machines without a way to a mirror, as package-NAME.deb in the cache.
set -euo pipefail
. "$(dirname "$0")/cache.sh"
name=${1:?usage: package.sh NAME}
make_once "package-$name.deb" "package-$name.deb"
suite_apt bookworm
dir=$cache/package-$name.new; mkdir "$dir"
(cd "$dir" && apt-get "${apt[@]}" download "$name")
mv "$dir"/*.deb "$cache/package-$name.deb"; rmdir "$dir"
