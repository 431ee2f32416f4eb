# bash script-functions.sh SCRIPT: runs one of scripts/*.sh, in an empty directory and in the network namespace of m1.
# The cluster has the manager m1 and the worker w1, and volume homes are on. IMAGE is busybox, in the lab's registry.
# A command outside a step has to succeed.
set -aeEo pipefail
trap 'echo "line $LINENO failed: $BASH_COMMAND" >&2' ERR
trap 'kill $(jobs -p) 2>/dev/null || true' EXIT
TIMEOUT_S=180

# KIND NAME COMMAND runs a step. Its exit status is compared, and:
status() { step status "$@"; }    # nothing else
text() { step text "$@"; }        # the lines of its standard output
error() { step error "$@"; }      # the lines of its standard error
json() { step json "$@"; }        # the values of its JSON, one document or one a line
fields() { step fields "$@"; }    # only the names and types of the fields of its JSON
table() { step table "$@"; }      # the cells of its table, by column

step() {
  local status=0
  timeout "$TIMEOUT_S" bash -o pipefail -c "$3" >"$RESULTS.out" 2>"$RESULTS.err" </dev/null || status=$?
  printf '%s\0' "$1" "$2" "$3" "$status" "$(<"$RESULTS.out")" "$(<"$RESULTS.err")" >>"$RESULTS"
}

# wait_for COMMAND repeats it until it succeeds.
wait_for() {
  local deadline=$((SECONDS + TIMEOUT_S)) output
  until output=$(timeout "$TIMEOUT_S" bash -c "$1" 2>&1 </dev/null); do
    if ((SECONDS > deadline)); then echo "timed out waiting for: $1: $output" >&2; exit 1; fi
    sleep 1
  done
}

# wait_for_output TEXT COMMAND
wait_for_output() { EXPECTED=$1 wait_for "output=\$($2); echo \"\$output\"; [ \"\$output\" = \"\$EXPECTED\" ]"; }

# Ends the script here on a release that lacks the subcommand: skip_without volume failover
skip_without() { grep -q "^  $2 " <<<"$(shoal "$1" --help)" || exit 0; }

on_w1() { DOCKER_HOST=$W1_HOST "$@"; }
api() { curl -sS --unix-socket "${DOCKER_HOST#unix://}" "${@:2}" "http://localhost$1"; }

# A service that stops at once and is stable after a second: create_service NAME FLAG..., or $IDLE in a stack file.
create_service() {
  shoal service create --quiet --stop-signal KILL --update-monitor 1s --name "$@" "$IMAGE" sleep 1d
}
IDLE="image: '$IMAGE', command: sleep 1d, stop_signal: KILL"
MONITOR='update_config: {monitor: 1s}'

# The variable V in a task, and all variables in a service's specification.
version_in() { shoal exec "$1" sh -c 'echo "$V"'; }
environment_of() { shoal service inspect --format '{{.Spec.TaskTemplate.ContainerSpec.Env}}' "$1"; }
# The nodes of a service's tasks that should run, with their states.
tasks_of() { shoal service ps --filter desired-state=running --format '{{.Node}} {{.CurrentState}}' "$1" | cut -d' ' -f1,2 | sort; }
volume_column() { shoal volume ls --cluster --filter "name=$1" --format "{{.$2}}"; }
copies_of() { shoal volume inspect --cluster "$1" | jq '.[0].Copies | map({Hostname, State}) | sort_by(.Hostname, .State)'; }

[[ $1 != */project-*.sh ]] || . "${0%/*}/project-functions.sh"
. "$1"
