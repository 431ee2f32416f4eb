COMPOSE_PROJECT_NAME=app
cat >compose.yaml <<END
services:
  db: {$IDLE, volumes: ['data:/data'], environment: ['V=\${V:-1}'], healthcheck: {test: 'true', interval: 1s}}
  seed: {image: '$IMAGE', command: 'sh -c "echo seeded >/data/note"', volumes: ['data:/data']}
  test:
    image: $IMAGE
    command: sh -c 'cat /data/note; exit 4'
    volumes: ['data:/data']
    depends_on: {db: {condition: service_healthy}, seed: {condition: service_completed_successfully}}
volumes: {data: {}}
END
json config 'shoal compose config --format json'
status up 'shoal compose up -d --wait db'
table ps 'shoal compose ps'
fields ps-fields 'shoal compose ps --format json'
text env-file 'echo V=2 >.env && shoal compose up -d db && shoal compose exec -T db env | grep ^V='
text run 'shoal compose run --rm -T test'
status exit-code-from 'shoal compose up --exit-code-from test'
text logs 'shoal compose logs --no-log-prefix test'
status unknown-service 'shoal compose up -d missing'
text down 'shoal compose down && shoal ps -aq --filter name=app- && shoal volume ls -q --filter name=app_'
text down-volumes 'shoal compose down -v && shoal volume ls -q --filter name=app_'
