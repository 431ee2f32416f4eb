# The newest docker keeps its own API version, and manages containers, images, networks and a service.
PATH=$TOOLS/env/bin:$PATH
[ "$(docker version -f '{{.Client.APIVersion}}')" = "$(docker version -f '{{.Client.DefaultAPIVersion}}')" ]
docker info
echo input | docker run --rm -i "$IMAGE" cat | grep input
docker run -d --name web --stop-timeout 0 "$IMAGE"
docker network create second
docker network connect second web
docker network inspect second | grep IPsInUse
docker update --pids-limit 50 web
echo copied >file
docker cp file web:/file
docker exec web cat /file | grep copied
docker logs web
docker stats --no-stream web | grep web
docker events --since 0 --until "$(date +%s.%N)" | grep 'container start'
docker commit web "$REGISTRY/committed:1"
docker save "$REGISTRY/committed:1" | docker load
docker image ls | grep committed
docker system df | grep -E '^Containers +1 '
docker system df -v | grep committed
docker swarm init --advertise-addr "$ADDRESS"
trap 'docker swarm leave --force' EXIT
docker service create -q --name job --mode replicated-job "$IMAGE" echo finished
docker service logs job | grep finished
