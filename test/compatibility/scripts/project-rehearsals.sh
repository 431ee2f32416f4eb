# A good release passes its rehearsal. The migration of a bad one damages only the copy.
skip_without_flag deploy --rehearse
write_compose "
  migrate: {image: '$IMAGE', restart: 'no', environment: ['V=\${V}'], volumes: ['data:/data'], command: 'sh -c \"echo \$\$V >>/data/schema; [ \$\$V != 3 ]\"'},
  web: {$SERVER, environment: ['V=\${V}'], volumes: ['data:/data'], depends_on: {migrate: {condition: service_completed_successfully}}}" \
  'volumes: {data: {}}'
state() { in_task web sh -c 'echo "server $V, migrations" $(cat /data/schema)'; }

status first 'V=1 shoal protect --size 256M && V=1 deploy'
text good 'V=2 deploy --rehearse && state'
task_ids web >before
status bad 'V=3 deploy --rehearse'
text untouched 'task_ids web | cmp - before && state'
