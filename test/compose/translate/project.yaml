# The keys that the nodes and managers apply for `shoal deploy`. test/docs/deploy.test.ts runs it, with an image that has busybox.
x-server: &server
  image: ${IMAGE}
  init: true
  command: busybox httpd -f -h /data
  environment: { RELEASE: '${RELEASE}', GREETING: '{{ .Name }}' }
services:
  db.main:
    <<: *server
    container_name: database
    # It listens only on the address of its own name.
    command: sh -c 'exec busybox httpd -f -h /data -p $$(ping -c 1 db.main | head -1 | tr "()" "  " | cut -d " " -f 4):80'
    cpu_shares: 512
    volumes: [/data]
    networks: { default: { ipv4_address: 172.29.85.2 } }
    healthcheck: { test: 'busybox wget -qO- http://database/log', interval: 1s }
    pre_start: [{ command: sh -c 'echo pre_start >>/data/log' }]
    post_start: [{ command: sh -c 'echo post_start >>/data/log' }]
    pre_stop: [{ command: sh -c 'echo pre_stop >>/data/log' }]
  sidecar:
    <<: *server
    command: busybox httpd -f -h /data -p 81
    network_mode: service:db.main
    volumes_from: [db.main]
  client:
    <<: *server
    command: sleep 1d
    links: [db.main:store]
    depends_on: { db.main: { condition: service_healthy } }
    pre_start: [{ command: sh -c 'until busybox wget -qO- http://store/log; do sleep 1; done' }]
    secrets: [empty]
  once:
    <<: *server
    command: sh -c 'test ! -s /run/secrets/empty'
    secrets: [empty]
secrets:
  empty: { file: /dev/null }
networks:
  default: { driver: bridge, ipam: { config: [{ subnet: 172.29.85.0/24 }] } }
