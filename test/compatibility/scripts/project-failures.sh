# A release whose server exits at once is rolled back, unless the script asks to keep it.
release() { write_compose "web: {image: '$IMAGE', command: '$2', environment: [V=$1], stop_signal: KILL, restart: always, deploy: {$MONITORS}}"; }

release 1 'sleep 1d'
status first 'deploy'
release 2 'sh -c "echo broken; exit 1"'
status broken 'deploy'
wait_for 'in_task web true'
text rolled-back 'version_of web'
status kept 'deploy --no-rollback'
text kept-specification 'environment_of failures_web'
release 3 'sleep 1d'
text corrected 'deploy && version_of web'
