#!/usr/bin/env bash
# fetch.sh NAME: downloads what the images of examples/NAME need, since a lab has no route to the internet. Prints the directory, which has:
#   base.tar   a minimal Debian 12 root file system
#   apt/       a flat apt repository with the packages that the Dockerfile installs
#   traefik/   for the shop: Traefik, which Debian does not package: the program that TRAEFIK names, or conda-forge's
set -euo pipefail
here=$(dirname "$0") example=$1
. "$here/../../vm/images/cache.sh"
packages=$(sed -n 's/^RUN install-packages \([^\\&]*\).*/\1/p' "$here/../../../examples/$example/Dockerfile" | xargs)
name=$example-$(cksum <<<"$packages" | cut -d' ' -f1)
make_once "$name" "$name"
need mmdebstrap:mmdebstrap dpkg-scanpackages:dpkg-dev
dir=$cache/$name.new
mkdir -p "$dir/apt/partial" "$dir/traefik"

if [ "$example" = shop ]; then
  if [ -z "${TRAEFIK-}" ]; then
    command -v micromamba >/dev/null || { echo "Traefik is missing: set TRAEFIK to its program, or install micromamba" >&2; exit 1; }
    micromamba create -q -y -p "$dir/conda" -c conda-forge traefik >&2
  fi
  cp "${TRAEFIK:-$dir/conda/bin/traefik}" "$dir/traefik/traefik"
  rm -rf "$dir/conda"
fi

suite_apt bookworm
mmdebstrap --quiet --variant=minbase --dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/man/*' \
  --dpkgopt='path-exclude=/usr/share/locale/*' bookworm "$dir/base.tar" "deb $mirror bookworm main" >&2
tar -xOf "$dir/base.tar" ./var/lib/dpkg/status >"$dir/status"
apt-get "${apt[@]}" -o Dir::State::status="$dir/status" -o Dir::Cache::archives="$dir/apt" \
  install --yes --download-only --no-install-recommends $packages >&2
# apt decodes the escaped colon of an epoch in a file name when it requests the file.
(cd "$dir/apt" && for deb in *%3a*.deb; do mv "$deb" "${deb//%3a/-}"; done && dpkg-scanpackages . 2>/dev/null >Packages)
mv "$dir" "$cache/$name"
