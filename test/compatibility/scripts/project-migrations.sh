# A job migrates the data before each new server starts. The third release's migration fails.
write_compose "
  migrate: {image: '$IMAGE', restart: 'no', environment: ['V=\${V}'], volumes: ['data:/data'], command: 'sh -c \"[ \$\$V != 3 ] && echo \$\$V >>/data/schema\"'},
  web: {$SERVER, environment: ['V=\${V}'], volumes: ['data:/data'], depends_on: {migrate: {condition: service_completed_successfully}}}" \
  'volumes: {data: {}}'
state() { in_task web sh -c 'echo "server $V, migrations" $(cat /data/schema)'; }

text first 'V=1 deploy && state'
text unchanged 'V=1 deploy && state'
text second 'V=2 deploy && state'
status failing 'V=3 deploy'
text after-failure 'state'
text corrected 'V=4 deploy && state'
