# `up --wait` with a short command that is restarted forever. Its restarts are the measure of "does not end".
COMPOSE_PROJECT_NAME=poller
echo "services: {poll: {image: '$IMAGE', command: sleep 0.1, network_mode: none, restart: always}}" >compose.yaml
shoal compose up -d --wait &
command=$!
wait_for '! kill -0 $command || [ "$(shoal inspect -f "{{.RestartCount}}" poller-poll-1)" -ge 9 ]'
result='still waiting'
if ! kill $command; then wait $command && result=succeeded || result=failed; fi
text result 'echo $result'
shoal compose down -t 0
