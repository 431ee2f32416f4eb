cat >stack.yaml <<END
services:
  web: {$IDLE, environment: ['V=\${V:-1}'], depends_on: [db], ports: ['8081:80'], deploy: {replicas: 2, $MONITOR}}
  db: {$IDLE, deploy: {$MONITOR}}
END
task_ids() { shoal stack ps -q --filter desired-state=running shop | sort; }

text dry-run-new 'shoal stack deploy --dry-run -c stack.yaml shop'
text dry-run-creates-nothing 'shoal service ls -q --filter name=shop_; shoal network ls -q --filter name=shop_'
status first 'shoal stack deploy -c stack.yaml shop'
table services 'shoal stack services shop'
text ls 'shoal stack ls --format "{{.Name}} {{.Services}}" | grep "^shop "'
table ps 'shoal stack ps shop | sed -n 1p'
json spec 'shoal service inspect shop_web | jq ".[0].Spec"'
status status 'shoal stack status shop'
task_ids >before
status again 'shoal stack deploy -c stack.yaml shop'
text dry-run-change 'V=2 shoal stack deploy --dry-run -c stack.yaml shop'
status same-tasks 'task_ids | cmp - before'
text update 'V=2 shoal stack deploy -c stack.yaml shop >&2 && version_in shop_web.2'
text config 'shoal stack config -c stack.yaml'
echo "services: {db: {$IDLE, deploy: {$MONITOR}}}" >db.yaml
text without-prune 'shoal stack deploy -c db.yaml shop >&2 && shoal stack services --format "{{.Name}}" shop'
text prune 'shoal stack deploy --prune -c db.yaml shop >&2 && shoal stack services --format "{{.Name}}" shop'
status missing-file 'shoal stack deploy -c missing.yaml shop'
status invalid-file 'echo "services: {db: {imag: x}}" | shoal stack deploy -c - shop'
status detach-with-rollback 'shoal stack deploy --detach --rollback-on-failure -c db.yaml shop'
status unreachable-registry 'echo "services: {a: {image: \"127.0.0.1:1/a:1\", deploy: {replicas: 0}}}" | shoal stack deploy --resolve-image always -c - offline'
status docker-deploy '(echo "version: \"3.8\""; cat db.yaml) | docker stack deploy --detach -c - shop'
text rm 'shoal stack rm shop >&2 && shoal service ls -q --filter name=shop_ && shoal network ls -q --filter name=shop_'
status rm-again 'shoal stack rm shop'
