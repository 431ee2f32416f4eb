# A maintenance mode is turned on by writing compose.override.yaml, and off by deleting it.
write_compose "web: {$SERVER, environment: [V=normal]}"

text first 'deploy && version_of web'
echo 'services: {web: {environment: [V=maintenance]}}' >compose.override.yaml
text on 'deploy && version_of web'
rm compose.override.yaml
status off 'deploy'
text mode 'version_of web'
