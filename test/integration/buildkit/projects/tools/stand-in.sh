#!/bin/sh
# Compilers, package managers and interpreters, each by its own name.
set -e

# A "program" is busybox under another name: it runs on an empty image, too.
compile() {
  mkdir -p "$(dirname "$1")"
  cp /bin/busybox "$1"
  chmod 755 "$1"
}

# fetch CACHE NAME...: packages come from the cache, or are downloaded, which is logged.
fetch() {
  cache=$1
  shift
  mkdir -p "$cache"
  for name; do
    [ -e "$cache/$name" ] && continue
    echo "downloading $name"
    echo "package $name" > "$cache/$name"
  done
}

option() { # option -o ARG...: the word behind it
  wanted=$1
  shift
  while [ $# -gt 0 ]; do
    [ "$1" = "$wanted" ] && { echo "$2"; return; }
    shift
  done
}

for last; do
  # make install DESTDIR=/out
  case $last in *=*) [ "${0##*/}" = make ] && export "$last" ;; esac
done

tool=${0##*/}
case "$tool $1" in
  addgroup\ *) echo "$last:x:900:" >> /etc/group ;;
  adduser\ *) echo "$last:x:900:900::/:/bin/sh" >> /etc/passwd ;;
  'apt-get update') fetch /var/lib/apt/lists index ;;
  'apt-get install') shift; for word; do case $word in -*) ;; *) fetch /var/cache/apt/archives "$word" ;; esac; done ;;
  'npm ci')
    [ -e package-lock.json ] || { echo 'npm ci needs a package-lock.json' >&2; exit 1; }
    names=$(sed -n 's/^ *"node_modules\/\([a-z-]*\)".*/\1/p' package-lock.json)
    fetch "$HOME/.npm" $names
    mkdir -p node_modules
    for name in $names; do cp "$HOME/.npm/$name" node_modules/; done ;;
  'npm run') mkdir -p dist; cat src/* > "dist/$(sed -n 's/.*"bundle": *"\(.*\)".*/\1/p' package.json)" ;;
  node\ * | php\ * | python\ * | python3\ *)
    if [ "$1 $2" = '-m venv' ]; then
      mkdir -p "$3/bin"
      ln -s /usr/local/bin/stand-in "$3/bin/python"
      ln -s /usr/local/bin/stand-in "$3/bin/pip"
    else
      # Programs say what is in say '...'.
      sed -n "s/^.*say '\(.*\)'.*/\1/p" "$1" | while read -r line; do eval "echo \"$line\""; done
    fi ;;
  'pip install') fetch "$HOME/.cache/pip" $(cat "$(option -r "$@")"); cp "$HOME"/.cache/pip/* "$(dirname "$0")/.." ;;
  'go mod') fetch /go/pkg/mod $(sed -n 's/^require \([^ ]*\) .*/\1/p' go.mod | tr / _) ;;
  'go build') [ -d "$last" ]; compile "$(option -o "$@")" ;;
  'cargo build') fetch "$CARGO_HOME/registry" serde; compile "target/release/$(sed -n 's/^name = "\(.*\)"/\1/p' Cargo.toml)" ;;
  'composer install') fetch "$COMPOSER_CACHE_DIR" monolog; mkdir -p vendor; cp "$COMPOSER_CACHE_DIR"/* vendor/ ;;
  mvn\ *) fetch "$HOME/.m2" junit; mkdir -p target; cp src/main/java/*.java "target/$(sed -n 's/.*<artifactId>\(.*\)<.*/\1/p' pom.xml)-1.0.jar" ;;
  'java -jar') sed -n "s/^.*say '\(.*\)'.*/\1/p" "$2" ;;
  'cc -o') compile "$2" ;;
  make*) target=${1:-all}; sed -n "/^$target:/,/^\$/p" Makefile | sed -n 's/^\t//p' | sh -e ;;
  nginx*) root=$(sed -n 's/.*root \(.*\);.*/\1/p' /etc/nginx/conf.d/*.conf); cat "$root/index.html" ;;
  *) echo "$tool cannot: $*" >&2; exit 1 ;;
esac
