# A release is undone without its data, and the next one with it.
mkdir site
write_compose "web: {$SERVER, volumes: ['./site:/var/www:ro', 'data:/data']}" 'volumes: {data: {}}'
release() { echo "page $1" >site/index.html && deploy && in_task web sh -c "echo row $1 >>/data/rows"; }
state() { in_task web cat /var/www/index.html /data/rows; }

status protect 'shoal protect --size 256M'
status first 'release 1'
text second 'release 2 && state'
text rollback 'shoal stack rollback rollbacks >&2 && state'
text third 'release 3 && state'
status needs-force 'shoal stack rollback --with-data rollbacks'
text with-data 'shoal stack rollback --with-data --force rollbacks >&2 && state'
text fourth 'release 4 && state'
