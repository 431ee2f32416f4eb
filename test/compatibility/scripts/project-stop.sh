# The script stops Compose's containers before each deploy.
write_compose "web: {$SERVER, environment: ['V=\${V}']}"

status first 'shoal compose stop && V=1 deploy'
status second 'V=2 shoal compose stop && V=2 deploy'
text tasks 'task_ids | wc -l'
text specification 'environment_of stop_web'
text start 'V=2 shoal compose start >&2; version_of web'
