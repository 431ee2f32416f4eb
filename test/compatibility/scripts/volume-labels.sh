# Labels whose names users may have chosen themselves, and the values that are refused. No task runs.
# stack NAME LABELS [FLAG]
stack() {
  echo "{services: {a: {$IDLE, volumes: ['data:/data'], deploy: {replicas: 0}}}, volumes: {data: {labels: {$2}}}}" |
    shoal stack deploy -q "${@:3}" -c - "$1"
}
check() {
  status "$1-dry-run" "stack label-$1 '$2' --dry-run"
  json "$1" "stack label-$1 '$2' >&2 && shoal service inspect -f '{{json .Spec.TaskTemplate.ContainerSpec.Mounts}}' label-$1_a"
}
check own-size 'shoal.size: large'
check own-standby 'shoal.standby: warm'
check own-others 'shoal.group: team a/b, shoal.writers: alice, shoal.failover.after: lunch'
check own-group 'shoal.group: billing'
check small-size 'shoal.size: 100M'
check standby-without-size 'shoal.standby: 10s'
check invalid-home 'shoal.home: two'
check invalid-schedule 'shoal.backup: 0 25 * * *'

for label in shoal.size=large shoal.size=10 shoal.size=1,5G shoal.standby=true shoal.writers=alice shoal.group=billing; do
  json "create-$label" "name=\$(shoal volume create --label $label) && shoal volume inspect -f '{{json .Labels}}' \$name"
done
json service-labels 'create_service labelled --replicas 0 --label shoal.health=ok --label shoal.min-available=50% --label shoal.job.timeout=soon >&2 &&
  shoal service inspect -f "{{json .Spec.Labels}}" labelled'
