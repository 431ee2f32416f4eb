# A web shop with its database, cache, proxies, etcd and monitoring. examples/shop/README.md deploys it.
x-build: &build
  context: .
  args: &args { BASE_IMAGE: '${BASE_IMAGE:-debian:12-slim}' }

services:
  db:
    image: ${REGISTRY:-localhost}/shop/db:1
    build: { <<: *build, target: db }
    networks: [back]
    secrets: [db_password]
    volumes: [db:/var/lib/postgresql/data]
    shm_size: 256m
    stop_grace_period: 60s
    deploy:
      # A local volume does not follow its task to another node.
      placement: { constraints: [node.labels.shop.db==true] }
      resources: { limits: { memory: 1g }, reservations: { memory: 256m } }

  cache:
    image: ${REGISTRY:-localhost}/shop/cache:1
    build: { <<: *build, target: cache }
    networks: [back]
    sysctls: { net.core.somaxconn: 1024 }
    ulimits: { nofile: 16384 }

  app:
    image: ${REGISTRY:-localhost}/shop/app:${APP_VERSION:-1}
    build: { <<: *build, target: app, args: { <<: *args, VERSION: '${APP_VERSION:-1}' } }
    depends_on: [db, cache]
    environment: { DB_HOST: '${DB_HOST:-db}' }
    networks: [front, back]
    secrets: [db_password]
    read_only: true
    cap_drop: [ALL]
    deploy:
      replicas: 3
      update_config: { order: start-first, failure_action: rollback }
      rollback_config: { order: start-first }
      resources: { limits: { memory: 256m } }
      labels:
        shoal.domain: ${SHOP_DOMAIN:-shop.localhost}:3000
        prometheus.port: '3000'
        traefik.enable: 'true'
        traefik.swarm.network: shop_front
        # Traefik polls for tasks; the service's virtual IP follows them at once.
        traefik.swarm.lbswarm: 'true'
        traefik.http.routers.app.rule: PathPrefix(`/`)
        traefik.http.services.app.loadbalancer.server.port: '3000'

  web:
    image: ${REGISTRY:-localhost}/shop/web:1
    build: { <<: *build, target: web }
    depends_on: [app]
    networks: [front]
    ports: ['8080:80']
    configs: [{ source: site, target: /etc/nginx/sites-available/default }]
    deploy:
      replicas: 2
      update_config: { order: start-first }

  proxy:
    image: ${TRAEFIK_IMAGE:-traefik:v3.6}
    command:
      - --global.checkNewVersion=false
      - --global.sendAnonymousUsage=false
      - --providers.swarm.endpoint=unix:///run/discovery/discovery.sock
      - --providers.swarm.exposedByDefault=false
      - --providers.swarm.refreshSeconds=5
      - --entryPoints.web.address=:80
    networks: [front]
    ports: ['8081:80']
    volumes: ['${DISCOVERY_DIR:-/run/shoal/discovery}:/run/discovery:ro']
    deploy:
      placement: { constraints: [node.role==manager, node.labels.shop.admin==true] }

  etcd:
    image: ${REGISTRY:-localhost}/shop/etcd:1
    build: { <<: *build, target: etcd }
    hostname: etcd-{{.Task.Slot}}
    networks: [back]
    volumes: [etcd:/var/lib/etcd]
    deploy:
      replicas: 3
      endpoint_mode: dnsrr
      placement: { constraints: [node.role==manager], max_replicas_per_node: 1 }

  prometheus:
    image: ${REGISTRY:-localhost}/shop/prometheus:1
    build: { <<: *build, target: prometheus }
    networks: [back]
    configs: [{ source: prometheus, target: /etc/prometheus/prometheus.yml }]
    volumes:
      - prometheus:/var/lib/prometheus
      - ${DISCOVERY_DIR:-/run/shoal/discovery}:/run/discovery:ro
    deploy:
      placement: { constraints: [node.role==manager, node.labels.shop.admin==true] }

networks:
  front:
  back: { attachable: true }

volumes:
  db:
    # The backups need a target: shoal backup target add.
    labels: { shoal.backup: '0 3 * * *', shoal.backup.keep: 'daily=7,weekly=4' }
  prometheus:
  etcd: { name: 'shop_etcd_{{.Task.Slot}}' }

secrets:
  db_password: { name: shop_db_password, external: true }

configs:
  site: { file: ./web/site.conf }
  prometheus: { file: ./prometheus/prometheus.yml }
