# The job of the CI guide: a deployer loads an image, takes a backup, and deploys with a migration and a secret.
shoal access enable --name "$M1_ADDRESS"
shoal user create ci --role deployer --stack ci --output ci.context
shoal stack allow ci --backup-target default
cat >compose.yaml <<END
services:
  web: {image: '\${RELEASE}', $RUNNING, secrets: [password], volumes: ['db:/db'], depends_on: {migrate: {condition: service_completed_successfully}}}
  migrate: {image: '\${RELEASE}', restart: 'no', volumes: ['db:/db'], command: 'sh -c "[ \$\$V != 3 ] && echo \$\$V >>/db/schema"'}
volumes: {db: {labels: {shoal.backup: '0 3 29 2 *'}}}
secrets: {password: {environment: DB_PASSWORD}}
END
job() (
  export RELEASE=stack.shoal/ci/web:$1 DB_PASSWORD=secret DOCKER_CONFIG=$HOME/run-$1
  printf 'FROM %s\nENV V=%s\n' "$IMAGE" "$1" | shoal build -q -t "$RELEASE" - && shoal save -o image.tar "$RELEASE" && shoal rmi "$RELEASE" &&
    unset DOCKER_HOST && shoal context import prod - <ci.context &&
    shoal --context prod load <image.tar && shoal --context prod backup run --stack ci &&
    exec shoal --context prod deploy --cancel-on-interrupt
) >&2
state() { in_task web sh -c 'echo "server $V, migrations" $(cat /db/schema /run/secrets/password)'; }

text first 'job 1 && state'
text second 'job 2 && state'
status failing 'job 3'
text after-failure 'state'
text backups 'shoal backup ls -q ci_db | wc -l'
