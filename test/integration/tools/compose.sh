# Compose builds, starts in order, scales, executes and takes down a project.
PATH=$TOOLS/env/bin:$PATH
web=http://127.0.0.1:18080
printf 'FROM %s\nRUN echo built >/var/www/built\n' "$IMAGE" >Dockerfile
cat >compose.yaml <<YAML
name: pond
services:
  web:
    build: .
    image: $REGISTRY/pond:1
    ports: ["127.0.0.1:18080:80"]
    volumes: ["fish:/data"]
    healthcheck: { test: [CMD, wget, -qO-, "http://127.0.0.1/"], interval: 1s, start_period: 5s }
  client:
    image: $IMAGE
    depends_on: { web: { condition: service_healthy } }
    command: sh -c 'wget -qO- http://web/ && exec sleep 600'
volumes: { fish: {} }
YAML
docker compose up -d --build --wait
busybox wget -qO- $web/built | grep built
docker compose logs client | grep 'It swims'
docker compose exec -T web sh -c 'echo trout >/data/a'
docker compose up -d --scale client=3
[ "$(docker compose ps -q client | wc -l)" = 3 ]
docker compose restart web
docker compose exec -T web cat /data/a | grep trout
docker compose down -v
[ -z "$(docker ps -aq)$(docker volume ls -q)" ]
