version: "3.9"
services:
  a:
    image: a
    command: sh -c "echo hi"
    entrypoint: /ep x
    environment: {B: 1, A: "x y", NONE: null}
    labels: {l: m}
    hostname: h
    user: "1"
    working_dir: /w
    tty: true
    stdin_open: true
    read_only: true
    init: true
    isolation: default
    sysctls: {net.core.somaxconn: 1024}
    ulimits: {nproc: 65535, nofile: {soft: 1, hard: 2}}
    cap_add: [NET_ADMIN, sys_time]
    cap_drop: [NET_ADMIN, CHOWN]
    dns: 1.1.1.1
    dns_search: [x.y]
    extra_hosts: ["b:1.2.3.4", "c:5.6.7.8"]
    stop_signal: SIGINT
    stop_grace_period: 1m
    healthcheck: {test: "true", interval: 1s, retries: 3, timeout: 2s, start_period: 1s}
    logging: {driver: json-file, options: {max-size: "1m"}}
    ports: ["8080:80", "0.0.0.0:9000:90/udp", "7000-7001:70-71", {target: 5, published: 6, mode: host}, "99"]
    networks: {front: {aliases: [z]}, back: {}}
    secrets: [token, {source: token, target: other, uid: "5", mode: 0400}]
    configs: [{source: text, target: /etc/c}]
    volumes:
      - data:/data
      - /anonymous
      - /etc:/etc2:ro
      - {type: bind, source: /x, target: /y, bind: {propagation: rslave}}
      - {type: tmpfs, target: /t, tmpfs: {size: 1000}}
      - {type: volume, source: shared, target: /e, volume: {nocopy: true}}
    restart: on-failure:3
    container_name: foo
    expose: ["3"]
    depends_on: [b]
    deploy:
      replicas: 2
      labels: {x: y}
      update_config: {parallelism: 2, delay: 10s, failure_action: rollback, monitor: 5s, max_failure_ratio: 0.3, order: start-first}
      rollback_config: {order: stop-first}
      resources:
        limits: {cpus: "0.5", memory: 50M, pids: 10}
        reservations: {cpus: "0.25", memory: 20M, generic_resources: [{discrete_resource_spec: {kind: gpu, value: 2}}]}
      placement: {constraints: [node.role == manager], preferences: [{spread: node.labels.zone}], max_replicas_per_node: 1}
      endpoint_mode: dnsrr
  b: {image: "b:1", network_mode: host, deploy: {mode: replicated-job, replicas: 3}}
  c:
    image: docker.io/library/c
    restart: always
    healthcheck: {disable: true}
    deploy: {mode: global, restart_policy: {condition: on-failure, delay: 1s, max_attempts: 2, window: 3s}}
  d: {image: d, restart: "no"}
networks: {front: {driver: overlay, attachable: true}, back: {internal: true}}
volumes: {data: {driver: local, driver_opts: {a: b}, labels: {q: r}}, shared: {external: true}}
secrets: {token: {file: ./token}}
configs: {text: {file: ./text}}
