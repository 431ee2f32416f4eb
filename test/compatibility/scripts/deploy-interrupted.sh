# A CI job is cancelled while its deploy waits for a migration.
cat >stack.yaml <<END
services:
  migrate:
    image: $IMAGE
    command: [sh, -c, 'touch /work/started; until [ -e /work/finish ]; do sleep 0.2; done']
    volumes: ['$PWD:/work']
    deploy: {mode: replicated-job}
  web: {$IDLE, depends_on: {migrate: {condition: service_completed_successfully}}, deploy: {$MONITOR}}
END
shoal stack deploy -q -c stack.yaml cancelled &
wait_for 'test -e started'
kill -TERM $!
exit_status=0
wait $! || exit_status=$?
text exit-status 'echo $exit_status'
touch finish
wait_for 'shoal service ls --filter name=cancelled_migrate | grep -q "1/1 completed"'
# A release without this command has no deploy to wait for.
shoal stack wait cancelled || true
text services 'shoal stack services --format "{{.Name}}" cancelled'
shoal stack rm cancelled
