# A stack whose secret and config files change, and the names NAME.vN of their contents.
cat >stack.yaml <<END
services: {web: {$IDLE, secrets: [token], configs: [conf], deploy: {$MONITOR}}}
secrets: {token: {file: token}}
configs: {conf: {file: conf}}
END
deploy() { echo "$1" >token && echo "conf $1" >conf && shoal stack deploy -q -c stack.yaml vault >&2; }
values() { shoal exec vault_web.1 cat /run/secrets/token /conf; }
value_of() { create_service "$1" --secret "source=$2,target=t" >&2 && shoal exec "$1.1" cat /run/secrets/t; }

text first 'deploy one && values'
text second 'deploy two && values'
text names 'shoal secret ls --filter name=vault_ --format "{{.Name}}" | sort'
text name-filter 'shoal secret ls --filter name=vault_token.v --format "{{.Name}}"'
text inspect-v2 'shoal config inspect vault_conf.v2 | jq -r ".[0].Spec.Data" | base64 -d'
text mount-v2 'value_of vault2 vault_token.v2'
text update-v2 'echo withdrawn | shoal secret update vault_token.v2 - >&2 && values'
text rollback-v2 'shoal secret rollback vault_token.v2 >&2 && values'
text third 'deploy three && values'
text mount-v3 'value_of vault3 vault_token.v3'
text stack-rollback 'shoal stack rollback vault >&2 && values'
text fourth 'deploy four && values'
status update-older-name 'echo other | shoal secret update --detach vault_token.v2 -'
shoal service rm vault2 vault3 || true
status stack-rm 'shoal stack rm vault'
text left 'shoal secret ls -q --filter name=vault_; shoal config ls -q --filter name=vault_'
