# OpenTofu creates objects of each type and changes some. After each apply, the plan must be empty.
export CHECKPOINT_DISABLE=1 TF_CLI_ARGS=-no-color TF_INPUT=0 TF_VAR_image="$IMAGE"
docker swarm init --advertise-addr "$ADDRESS"
trap 'docker swarm leave --force' EXIT
cp "$HERE/opentofu.tf" .
# The package installs the provider as HOST/NAMESPACE/TYPE, which has to be its source.
sed -i "s|hashicorp/docker|$(cd "$TOOLS/env/plugins" && echo */*/docker)|" opentofu.tf
tofu init -plugin-dir "$TOOLS/env/plugins"
for release in 1 2; do
  export TF_VAR_release=$release
  tofu apply -auto-approve
  tofu plan -detailed-exitcode
  docker exec single env | grep RELEASE=$release
  docker exec "$(docker ps -qf name=web | head -1)" cat /run/secrets/password /settings | grep secretconfig
done
tofu destroy -auto-approve
[ -z "$(docker service ls -q)$(docker secret ls -q)$(docker config ls -q)$(docker volume ls -q)" ]
