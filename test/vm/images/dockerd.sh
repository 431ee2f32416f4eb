#!/usr/bin/env bash
# dockerd.sh SUITE: a Debian suite's dockerd, containerd and docker. Prints the directory, whose sbin and bin belong on the PATH.
# runc is this machine's, since a newer one needs a newer C library.
set -euo pipefail
. "$(dirname "$0")/cache.sh"
suite=${1:?usage: dockerd.sh SUITE}
make_once "dockerd-$suite" "dockerd-$suite"
suite_apt "$suite"
new=$cache/dockerd-$suite.new
mkdir "$new"
(cd "$new" && apt-get "${apt[@]}" download docker.io docker-cli containerd && for deb in *.deb; do dpkg -x "$deb" .; done)
mv "$new/usr" "$cache/dockerd-$suite"
rm -r "$new"
