skip_without volume failover
deploy() {
  echo "{services: {db: {$IDLE, volumes: ['data:/data'], deploy: {$MONITOR, placement: {constraints: [node.hostname==m1]}}}},
    volumes: {data: {labels: {$1}}}}" | shoal stack deploy -q "${@:2}" -c - sized >&2
}
file_system() { shoal exec sized_db.1 awk '$2 == "/data" { print $3 }' /proc/mounts; }
blocks() { shoal exec sized_db.1 stat -fc '%b' /data; }
task_id() { shoal service ps -q --filter desired-state=running sized_db; }

deploy ''
shoal exec sized_db.1 sh -c 'echo kept >/data/note'
status add-label 'deploy "shoal.size: 256M"'
status convert 'shoal volume move sized_data m1'
text converted 'file_system; blocks; shoal exec sized_db.1 cat /data/note'
wait_for 'volume_column sized_data Usage | grep % && volume_column sized_data Status | grep retired'
table ls 'shoal volume ls --cluster --filter name=sized_data'
fields inspect 'shoal volume inspect --cluster sized_data | jq ".[0].Copies[] | select(.State == \"active\")"'
task_id >task
before=$(blocks)
status grow-dry-run 'deploy "shoal.size: 512M" --dry-run'
status grow 'deploy "shoal.size: 512M"'
wait_for '[ $(blocks) -gt $before ]'
text grown 'blocks; task_id | cmp - task'
status too-large 'deploy "shoal.size: 15T"'
status standby-without-node 'deploy "shoal.size: 512M, shoal.standby: 10s"'
text standalone 'shoal volume create --label shoal.size=256M bounded && shoal run --rm -v bounded:/data $IMAGE fallocate -l 300M /data/big'
text standalone-rm 'shoal volume rm bounded'
shoal stack rm sized
