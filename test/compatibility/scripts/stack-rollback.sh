# The second of three releases runs well, but is replaced within its monitor period.
deploy() {
  echo "services: {web: {$IDLE, environment: [V=$1], deploy: {update_config: {monitor: $2}}}}" |
    shoal stack deploy -q "${@:3}" -c - wiki
}
deploy 1 1s
deploy 2 1h --detach
wait_for_output 2 'version_in wiki_web.1'
deploy 3 1s
text target 'shoal stack rollback --detach wiki >&2 && environment_of wiki_web'
shoal stack rm wiki
