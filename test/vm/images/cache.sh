# Sourced by the recipes beside it: where their files lie, the programs that they need, and an apt for any Debian suite.
cache=${SHOAL_VM_CACHE:-/var/tmp/shoal-vm}
mkdir -p "$cache"

# need PROGRAM:PACKAGE...: installs the packages whose program is missing
need() {
  local pair missing=()
  for pair in "$@"; do command -v "${pair%%:*}" >/dev/null || [ -e "${pair%%:*}" ] || missing+=("${pair##*:}"); done
  [ ${#missing[@]} -gt 0 ] || return 0
  echo "installing ${missing[*]}" >&2
  # Several recipes may start at once, and apt has one lock
  { flock 8 && apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get -o DPkg::Lock::Timeout=300 install -y -qq --no-install-recommends "${missing[@]}" >/dev/null; } 8>"$cache/apt.lock"
}

# make_once NAME READY: prints the path of $cache/NAME, and ends the script where $cache/READY is there. Else it returns for the one
# who has to make it, while others wait. That one writes to $cache/NAME.new and renames it at the end; what a killed one left there goes.
make_once() {
  echo "$cache/$1"
  [ ! -e "$cache/$2" ] || exit 0
  exec 9>"$cache/$1.lock"; flock 9
  [ ! -e "$cache/$2" ] || exit 0
  rm -rf --one-file-system "$cache/$1" "$cache/$1.new"
}

# suite_apt SUITE [ARCHITECTURE]: sets the array `apt` to the options that make apt-get and apt-cache see that suite alone, with nothing installed
suite_apt() {
  local d=$cache/apt/$1${2:+-$2}
  find_mirror
  apt=(-qq -o APT::Sandbox::User=root -o Dir::Etc::sourcelist="$d/sources.list" -o Dir::Etc::sourceparts=/dev/null
    -o Dir::State::lists="$d/lists" -o Dir::Cache="$d/cache" -o Dir::State::status="$d/status")
  [ -z "${2-}" ] || apt+=(-o APT::Architecture="$2" -o APT::Architectures="$2")
  mkdir -p "$d/lists/partial" "$d/cache/archives/partial"
  { flock 7
    # Old lists name packages that the mirror has no more
    [ -z "$(find "$d/ready" -mtime -1 2>/dev/null)" ] || return 0
    : >"$d/status"; echo "deb [signed-by=$keyring] $mirror $1 main" >"$d/sources.list"
    apt-get "${apt[@]}" update && touch "$d/ready"
  } 7>"$d.lock"
}

# Sets `mirror` to where this machine's apt gets Debian from, and `keyring`. An Ubuntu has no such source: there it has to be told.
find_mirror() {
  keyring=/usr/share/keyrings/debian-archive-keyring.gpg
  need "$keyring:debian-archive-keyring"
  mirror=${SHOAL_VM_MIRROR:-$(apt-get indextargets --format '$(REPO_URI) $(ORIGIN) $(LABEL)' 'Created-By: Packages' | awk '$2=="Debian" && $3=="Debian" {print $1; exit}')}
  [ -n "$mirror" ] || { echo "no source of this machine's apt is a Debian: set SHOAL_VM_MIRROR to the address of a Debian mirror" >&2; exit 1; }
}
