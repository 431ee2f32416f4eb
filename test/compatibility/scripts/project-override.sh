# A maintenance mode is turned on by writing compose.override.yaml, and off by deleting it.
write_compose "web: {$SERVER, environment: [V=normal]}"

text first 'deploy && in_task web printenv V'
echo 'services: {web: {environment: [V=maintenance]}}' >compose.override.yaml
text on 'deploy && in_task web printenv V'
rm compose.override.yaml
status off 'deploy'
text mode 'in_task web printenv V'
