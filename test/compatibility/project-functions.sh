# The functions of scripts/project-NAME.sh. Each script deploys the project NAME, which is removed at its end.
# The cluster also has the gateway, and a backup target.
COMPOSE_PROJECT_NAME=${PWD##*/project-}
trap 'shoal stack rm "$COMPOSE_PROJECT_NAME" >/dev/null 2>&1 || true' EXIT

# The keys of a service that stops at once and is stable after a second. $SERVER also has the image, which serves /var/www on port 80.
MONITORS='update_config: {monitor: 1s}, rollback_config: {monitor: 1s}'
RUNNING="stop_signal: KILL, restart: always, deploy: {$MONITORS}"
SERVER="image: '$IMAGE', $RUNNING"

# write_compose SERVICES [TOP-LEVEL KEYS]
write_compose() { printf 'services: {%s}\n%s\n' "$1" "${2-}" >compose.yaml; }
# The output of a deploy is for people, and is not compared.
deploy() { shoal deploy "$@" >&2; }
# The flag that confirms a removal, on the releases that have it.
YES=$(shoal deploy --help | grep -o -m1 -e --yes || true)
# in_task SERVICE COMMAND...
in_task() { shoal exec "${COMPOSE_PROJECT_NAME}_$1.1" "${@:2}"; }
version_of() { version_in "${COMPOSE_PROJECT_NAME}_$1.1"; }
services() { shoal service ls --format '{{.Name}}' --filter "name=${COMPOSE_PROJECT_NAME}_"; }
# The tasks that should run, of one service or all.
task_ids() { shoal stack ps -q --filter desired-state=running --filter "name=${COMPOSE_PROJECT_NAME}_${1-}" "$COMPOSE_PROJECT_NAME" 2>/dev/null | sort || true; }
page_at() { curl -fsS --retry 30 --retry-delay 1 --retry-all-errors "http://$M1_ADDRESS:$1/"; }

# Ends the script here on a release that lacks the flag: skip_without_flag deploy --rehearse
skip_without_flag() { grep -q -e " $2 " <<<"$(shoal "$1" --help)" || exit 0; }
