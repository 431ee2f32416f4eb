# A deploy takes a project of "compose up" over, with its data.
write_compose "db: {$SERVER, volumes: ['db:/db']}" 'volumes: {db: {}}'

status up 'shoal compose up -d && shoal compose exec -T db sh -c "echo row >/db/rows"'
text first 'deploy && in_task db cat /db/rows'
text containers 'shoal ps -q --filter name=takeover-db'
text second 'deploy && in_task db cat /db/rows'
