# The script runs a one-off command before each deploy.
mkdir data
echo checkout >data/rows
write_compose "app: {$SERVER, volumes: ['./data:/data']}"

text before-first-deploy 'shoal compose run --rm -T app cat /data/rows'
status first 'deploy'
in_task app sh -c 'echo cluster >/data/rows'
text deployed 'shoal compose run --rm -T app cat /data/rows'
status exit-status 'shoal compose run --rm -T app sh -c "exit 4"'
text second 'deploy && in_task app cat /data/rows'
