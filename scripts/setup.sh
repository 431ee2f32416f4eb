#!/bin/sh
# Everything Shoal needs on a fresh Debian 12 (or Ubuntu) host with Node.js: system packages, npm packages,
# native and TypeScript build. Does nothing when that is done already. --quiet prints only what takes time.
# --npm-only installs only the npm packages, which needs no root and works on macOS too.
# --build-only leaves out the system packages that only tests need; --build-tools installs the others, and stops.
set -eu
cd "$(dirname "$0")/.."

needed=$(sed -n 's/^ *"node": ">=\([0-9]*\)".*/\1/p' package.json)
if ! node_version=$(node -p process.versions.node 2>/dev/null); then
  echo "Shoal needs Node.js $needed or newer, and there is no node on the PATH: install one from nodejs.org" >&2
  exit 1
elif [ "${node_version%%.*}" -lt "$needed" ]; then
  echo "Shoal needs Node.js $needed or newer, and $(command -v node) is $node_version: install one from nodejs.org" >&2
  exit 1
fi

say() { printf '%s\n' "$*" >&2; }
stamp=build/.setup

missing=''
# A program or file that shows a package is there, the package, what it is for.
while read -r file package use; do
  case ${1-} in --build-*) [ "$use" = build ] || [ "$use" = package ] || continue ;; esac
  [ -e "$file" ] || missing="$missing $package"
done <scripts/packages.txt
if [ -n "$missing" ] && [ "${1-}" != --npm-only ]; then
  if [ "$(id -u)" != 0 ]; then say "Shoal needs system packages; run: sudo apt-get update && sudo apt-get install$missing"; exit 1; fi
  if ! command -v apt-get >/dev/null; then say "Shoal installs its packages with apt-get, which is not here; install by hand:$missing"; exit 1; fi
  say "installing system packages:$missing"
  log=$(mktemp)
  { apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends $missing; } >"$log" 2>&1 || { tail -20 "$log" >&2; say "apt-get failed; see $log"; exit 1; }
  rm -f "$log"
  # Debian starts a service without listeners with this package. The gateway only needs the program.
  case "$missing " in *" haproxy "*) [ ! -d /run/systemd/system ] || systemctl -q disable --now haproxy || true ;; esac
fi
[ "${1-}" != --build-tools ] || exit 0

# Serializes concurrent runs in one checkout.
if mkdir -p build 2>/dev/null && [ -w build ] && command -v flock >/dev/null; then
  exec 9>build/.lock
  flock -n 9 || { say "waiting for another run that builds in this checkout"; flock 9; }
fi

if [ ! -e node_modules/.package-lock.json ] || [ package-lock.json -nt node_modules/.package-lock.json ]; then
  if [ -L node_modules ]; then say "node_modules is a link: npm ci would empty what it points to; install there first"; exit 1; fi
  say "installing npm packages"
  # package.json allows only Linux, for the daemon's sake.
  force=; [ "$(uname)" = Linux ] || force=--force
  npm ci $force --no-audit --no-fund --loglevel=error >&2
  touch node_modules/.package-lock.json
fi
[ "${1-}" != --npm-only ] || exit 0

if [ ! -e "$stamp" ] || [ -n "$(find src test native proto scripts bench package-lock.json tsconfig.base.json tsconfig.json -newer "$stamp" -type f -print 2>/dev/null | head -1)" ]; then
  say "building"
  mkdir -p build
  touch "$stamp.new"
  node scripts/build.mjs >&2
  mv "$stamp.new" "$stamp"
fi
if [ "${1-}" != --quiet ] && [ "${1-}" != --build-only ]; then
  say "Shoal is set up: npm start, npm test, bin/shoald, bin/shoal"
fi
