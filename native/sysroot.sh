#!/bin/sh
# sysroot.sh ARCHITECTURE FOLDER: the libraries that `make -C native ARCH=...` links with, as this machine's own Debian release has them for that
# architecture. They are only unpacked: nothing is installed, no other package manager's state is touched.
set -eu
arch=$1 to=$2 new=$2.new
packages='libarchive-dev libssl-dev zlib1g-dev libbz2-dev liblzma-dev libzstd-dev nettle-dev libpcre2-dev libseccomp-dev musl-dev'

rm -rf "$new"
mkdir -p "$new/apt/lists/partial" "$new/apt/cache/archives/partial" "$new/debs"
: >"$new/apt/status"
new=$(cd "$new" && pwd)
apt() {
  apt-get -qq -o APT::Architecture="$arch" -o APT::Architectures="$arch" -o APT::Sandbox::User=root -o Dir::State::status="$new/apt/status" \
    -o Dir::State::lists="$new/apt/lists" -o Dir::Cache="$new/apt/cache" "$@" </dev/null || {
    echo "sysroot.sh: apt-get has no $arch packages for this machine: its sources must have that architecture, as Debian's mirrors do" >&2
    exit 1
  }
}
apt update
(cd "$new/debs" && apt download $packages)
for deb in "$new"/debs/*.deb; do dpkg-deb -x "$deb" "$new"; done
sed "s|/usr/|$to/usr/|g" "$new"/usr/lib/*-linux-musl/musl-gcc.specs >"$new/musl-gcc.specs"
rm -rf "$new/apt" "$new/debs" "$new/usr/share" "$to"
touch "$new/ready"
mv "$new" "$to"
