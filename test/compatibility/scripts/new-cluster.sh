# Runs first and alone: what depends on the whole cluster being empty and healthy.
wait_for 'shoal status'
json status 'shoal status --json | jq "{Problems}"'
fields status-fields 'shoal status --json'
table node-ls 'shoal node ls | sed "s/ \*/  /" | (read -r header; echo "$header"; sort -k2)'
json node-spec 'shoal node inspect w1 | jq ".[0].Spec"'
json swarm-spec 'api /swarm | jq .Spec'
fields version 'shoal version --format json'
for list in 'service ls' 'stack ls' 'secret ls' 'config ls' 'volume ls' 'volume ls --cluster' 'domain ls' 'alert ls' \
  'user ls' 'backup target ls' ps; do
  table "${list// /-}" "shoal $list"
done
status worker-refuses 'on_w1 shoal service ls'
text node-label 'shoal node update --label-add zone=a w1 && shoal node ls --filter node.label=zone=a --format "{{.Hostname}}"'
status swarm-backup 'shoal swarm backup swarm.backup && test -s swarm.backup'

shoal swarm update --volume-homes=false
status homes-off 'create_service nohome --constraint node.hostname==w1 --mount src=nohome,dst=/data'
text homes-off-home 'volume_column nohome Home'
shoal service rm nohome
wait_for 'on_w1 shoal volume rm nohome'
shoal swarm update --volume-homes
