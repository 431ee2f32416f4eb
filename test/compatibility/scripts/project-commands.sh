# Compose's commands act on a deployed project.
skip_without_flag deploy --no-start
write_compose "web: {image: '$IMAGE', command: 'sh -c \"echo started; exec sleep 1d\"', $RUNNING, volumes: ['data:/data']}, db: {$SERVER}" 'volumes: {data: {}}'

text no-start 'deploy --no-start && task_ids'
status run-before-start 'shoal compose run --rm -T web sh -c "echo admin >/data/users"'
text first 'deploy && shoal compose exec -T web cat /data/users'
text ps 'shoal compose ps --services'
text logs 'shoal compose logs --no-log-prefix web | sort -u'
text cp 'echo copied >note && shoal compose cp note web:/data/note >&2 && in_task web cat /data/note'
status exec-status 'shoal compose exec -T web sh -c "exit 3"'
task_ids web >before
status restart 'shoal compose restart web && ! task_ids web | cmp - before'
text stop 'shoal compose stop web >&2 && task_ids web'
text start 'shoal compose start web >&2 && in_task web cat /data/users'
status up 'shoal compose up -d'
status down 'shoal compose down -v'
text intact 'in_task web cat /data/users'
