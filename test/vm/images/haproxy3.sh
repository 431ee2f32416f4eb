#!/usr/bin/env bash
# Debian 13's HAProxy with its own libraries, so that it runs on older systems. Prints the directory; bin/haproxy is the program.
set -euo pipefail
. "$(dirname "$0")/cache.sh"
make_once haproxy3 haproxy3/bin/haproxy
suite_apt trixie
new=$cache/haproxy3.new
mkdir -p "$new"/{bin,debs}
cd "$new/debs"
apt-get "${apt[@]}" download haproxy libc6 libcrypt1 libgcc-s1 libjemalloc2 liblua5.4-0 libopentracing-c-wrapper0t64 libopentracing1 \
  libpcre2-8-0 libssl3t64 libstdc++6 libzstd1 zlib1g
for deb in *.deb; do dpkg -x "$deb" root; done
mv root/usr/lib/*-linux-gnu "$new/lib"
mv root/usr/sbin/haproxy "$new/lib/haproxy"
cd "$new"
rm -r debs
lib=$cache/haproxy3/lib
# A reload executes argv[0] again.
printf '#!/bin/sh\nexec %s --argv0 "$0" --library-path %s %s "$@"\n' "$lib/$(basename lib/ld-linux*)" "$lib" "$lib/haproxy" >bin/haproxy
chmod 755 bin/haproxy
chmod -R a+rX .
mv "$new" "$cache/haproxy3"
