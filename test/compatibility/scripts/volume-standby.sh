skip_without volume failover
deploy() {
  echo "{services: {db: {$IDLE, volumes: ['data:/data'$2], deploy: {$MONITOR}}},
    volumes: {data: {labels: {shoal.size: 256M, shoal.standby: $1}}, more: {labels: {$3}}}}" | shoal stack deploy -q -c - mirror >&2
}
wait_for_standby() { wait_for "volume_column mirror_data Standby | grep '^$1, .* behind'"; }

shoal volume create --label shoal.size=256M mirror_data
status deploy 'deploy 2s'
wait_for_standby w1
table ls 'shoal volume ls --cluster --filter name=mirror_data'
fields inspect 'shoal volume inspect --cluster mirror_data | jq ".[0].Standby"'
json copies 'copies_of mirror_data'
status failover-while-up 'shoal volume failover --force mirror_data'
status second-volume 'deploy 2s ", more:/more"'
status second-volume-as-cache 'deploy 2s ", more:/more" "shoal.home: none"'
shoal exec mirror_db.1 sh -c 'echo last write >/data/note'
text move 'shoal volume move mirror_data w1 >&2 && tasks_of mirror_db && shoal exec mirror_db.1 cat /data/note'
wait_for_standby m1
json swapped 'copies_of mirror_data'
status remove-label 'deploy none'
wait_for 'volume_column mirror_data Status | grep retired'
json ended 'copies_of mirror_data'
shoal stack rm mirror
