# PostgreSQL on three hosts: see examples/postgres/README.md.
x-build: &build
  context: .
  args: { BASE_IMAGE: '${BASE_IMAGE:-debian:12-slim}' }

x-members: &members
  replicas: 3
  placement: { max_replicas_per_node: 1 }
  update_config: { monitor: 10s, failure_action: rollback }
  rollback_config: { monitor: 10s }
  labels:
    shoal.min-available: majority
    shoal.health: readiness

services:
  etcd:
    image: ${REGISTRY:+$REGISTRY/}db-etcd
    build: { <<: *build, target: etcd }
    hostname: etcd-{{.Task.Slot}}
    volumes: [etcd:/var/lib/etcd]
    healthcheck: { test: [CMD, etcdctl, endpoint, health], interval: 5s, timeout: 10s, start_period: 2m }
    deploy: *members

  pg:
    image: ${REGISTRY:+$REGISTRY/}db-pg
    build: { <<: *build, target: pg }
    hostname: pg-{{.Task.Slot}}
    depends_on: { etcd: { condition: service_healthy } }
    init: true
    shm_size: 256m
    secrets: [db_password]
    volumes: [pg:/data]
    stop_grace_period: 1m
    # The retries outlast a failover, during which no replica streams.
    healthcheck: { test: [CMD, ready.sh], interval: 5s, timeout: 10s, retries: 9, start_period: 10m }
    deploy: *members

  primary:
    image: ${REGISTRY:+$REGISTRY/}db-primary
    build: { <<: *build, target: primary }
    networks: [default, clients]
    deploy:
      mode: global
      update_config: { order: start-first }

networks:
  # For applications. The APIs of etcd and Patroni have no passwords, so they are not on it.
  clients: { attachable: true }

secrets:
  db_password: { external: true }

volumes:
  etcd:
    name: '{{.Service.Name}}_{{.Task.Slot}}'
    labels: { shoal.home: one }
  pg:
    name: '{{.Service.Name}}_{{.Task.Slot}}'
    labels:
      shoal.home: one
      shoal.backup: 0 3 * * *
      shoal.backup.keep: daily=7,weekly=4
      shoal.backup.replicas: one
      shoal.backup.command: pg_dump --clean --if-exists postgres
