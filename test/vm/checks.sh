# Sourced by the scripts beside it. Each check is reported in a line "ok: ..." or "FAILED: ...", which the soak test counts; `exit $failed` ends a script.
failed=0
# is WHAT FOUND WANTED
is() { if [ "$2" = "$3" ]; then echo "ok: $1"; else echo "FAILED: $1: '$2' instead of '$3'"; failed=1; fi; }
# eventually SECONDS COMMAND...: repeats it until it succeeds
eventually() {
  local end=$((SECONDS + $1)); shift
  until "$@"; do [ $SECONDS -lt $end ] || return 1; sleep 1; done
}
# page ADDRESS: what a web server says, once it is there
page() { eventually 30 curl -sf -m 10 "http://$1/"; }
# A client that finds no daemon by itself has said so in install.sh
docker version >/dev/null 2>&1 || export DOCKER_HOST=unix:///run/shoal/shoal.sock
serve=(busybox httpd -f -p 80 -h /www)
