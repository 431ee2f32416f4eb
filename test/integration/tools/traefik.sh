# Traefik finds containers and services by their labels on the discovery socket, and routes to them.
port() { busybox wget -qO- --header "Host: $1" http://127.0.0.1:18000/; }
docker swarm init --advertise-addr "$ADDRESS"
traefik --global.checknewversion=false --global.sendanonymoususage=false --log.level=WARN \
  --entrypoints.web.address=127.0.0.1:18000 --entrypoints.traefik.address=127.0.0.1:18001 --api.insecure=true \
  --providers.docker.endpoint="$DISCOVERY_HOST" --providers.docker.exposedbydefault=false \
  --providers.swarm.endpoint="$DISCOVERY_HOST" --providers.swarm.exposedbydefault=false --providers.swarm.refreshseconds=1 &
trap "kill $!; docker swarm leave --force" EXIT
docker run -d --name web -l traefik.enable=true -l 'traefik.http.routers.web.rule=Host(`web.example`)' "$IMAGE"
until port web.example | grep 'It swims'; do sleep 0.2; done
docker network create -d overlay pond
docker service create -d --name fish --network pond -l traefik.enable=true -l 'traefik.http.routers.fish.rule=Host(`fish.example`)' \
  -l traefik.http.services.fish.loadbalancer.server.port=80 "$IMAGE"
until busybox wget -qO- http://127.0.0.1:18001/api/http/services | grep '"fish@swarm"' | grep 'http://10\.'; do sleep 0.2; done
docker rm -f web
while port web.example; do sleep 0.2; done
docker service rm fish
