# The newest buildx builds into the image store and into a directory, bakes, and prunes the cache.
PATH=$TOOLS/env/bin:$PATH
printf 'FROM %s AS app\nRUN --mount=type=secret,id=s cp /run/secrets/s /built\nFROM scratch\nCOPY --from=app /built /\n' "$IMAGE" >Dockerfile
echo value >secret
docker-buildx build --secret id=s,src=secret --target app -t "$REGISTRY/built:1" .
docker run --rm "$REGISTRY/built:1" cat /built | grep value
cat >docker-bake.hcl <<HCL
target "default" {
  secret = ["id=s,src=secret"]
  output = ["out"]
}
HCL
docker-buildx bake
grep value out/built
docker-buildx du | grep Total
docker-buildx prune -af
