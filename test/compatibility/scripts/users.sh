as() { env -u DOCKER_HOST shoal --context "$@"; }
entries() { shoal audit --format '{{.User}}: {{.Action}} {{.Object}}: {{.Result}}' "$@" | sort -u; }

status enable 'shoal access enable --name $M1_ADDRESS'
status create 'shoal user create ci --role deployer --stack store --expires 90d --output ci.context'
status create-viewer 'shoal user create ann --role viewer --stack "*" --output ann.context'
fields ls-fields 'shoal user ls --format json'
text ls 'shoal user ls --format "{{.Name}} {{.Role}}"'
text import 'shoal context import ci ci.context && shoal context import ann ann.context'
wait_for 'as ann node ls'
echo "services: {web: {$IDLE, environment: ['V=\${V:-1}'], deploy: {$MONITOR}}}" >stack.yaml
status deploy 'as ci stack deploy -c stack.yaml store'
status update 'V=2 as ci stack deploy -c stack.yaml store'
status other-stack 'as ci stack deploy -c stack.yaml other'
text viewer-reads 'as ann stack services --format "{{.Name}}" store'
status viewer-scales 'as ann service scale -d store_web=2'
error join-token 'as ci swarm join-token manager'
echo "services: {web: {ports: ['8083:80']}}" >ports.yaml
status port-denied 'as ci stack deploy -c stack.yaml -c ports.yaml store'
status allow 'shoal stack allow store --port 8083'
json grants 'shoal stack grants --format json store'
status port-allowed 'as ci stack deploy -c stack.yaml -c ports.yaml store'
status rm 'shoal user rm ann'
# Entries are stored in batches, in their order.
wait_for 'shoal audit --format "{{.Action}} {{.Object}}" | grep -E "^user (rm|remove|delete) ann"'
wait_for '! entries --user ci | grep ": unknown$"'
text audit-of-deploys 'entries --user ci --stack store'
table audit-table 'shoal audit | sed -n "1p;/stack allow/p"'
fields audit-fields 'shoal audit --user ci --format json'
status removed-user 'as ann node ls'
status rm-stack 'as ci stack rm store'
