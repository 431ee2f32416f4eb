#!/usr/bin/env bash
# guest-agent.sh SUITE: a Debian suite's QEMU guest agent with its libraries, as guest-agent-SUITE/qemu-ga in the cache. It runs on any root.
set -euo pipefail
. "$(dirname "$0")/cache.sh"
suite=${1:?usage: guest-agent.sh SUITE}
make_once "guest-agent-$suite" "guest-agent-$suite/qemu-ga"
out=$cache/guest-agent-$suite.new
mkdir -p "$out/debs/partial" "$out/lib"
suite_apt "$suite"
apt-get "${apt[@]}" -o Dir::Cache::archives="$out/debs" install --download-only --no-install-recommends -y qemu-guest-agent >&2
for deb in "$out"/debs/*.deb; do dpkg -x "$deb" "$out/tree"; done
find "$out/tree" \( -name '*.so.*' -o -path '*/sbin/qemu-ga' \) -xtype f ! -path '*/lib64/*' -exec cp -L -t "$out/lib" {} +
cat >"$out/qemu-ga" <<'SCRIPT'
#!/bin/sh
lib=$(dirname "$0")/lib
exec "$lib/ld-linux-x86-64.so.2" --library-path "$lib" "$lib/qemu-ga" "$@"
SCRIPT
chmod +x "$out/qemu-ga"
rm -r "$out/debs" "$out/tree"
mv "$out" "$cache/guest-agent-$suite"
