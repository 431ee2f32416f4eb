# A service for each thing that versions of docker compose hash differently. hash-versions.test.ts has their hashes.
name: p
services:
  plain: {image: a, command: [sleep, '1'], environment: {A: b}, ports: ['80:80'], deploy: {replicas: 2}}
  depends: {image: a, depends_on: [plain]}
  profile: {image: a, profiles: [p]}
  devices: {image: a, devices: ['/dev/null:/dev/x', '/dev/zero:/dev/y:r']}
  develop: {image: a, develop: {watch: [{path: /src, action: sync, target: /app}]}}
  mode: {image: a, secrets: [{source: s, mode: 0440}]}
  networks: {image: a, networks: {default: {priority: 1, aliases: [b], ipv4_address: 10.0.0.2}}}
  binds:
    image: a
    volumes:
      - /a:/a:ro
      - v:/v:z
      - {type: bind, source: /b, target: /b}
      - {type: bind, source: /c, target: /c, bind: {}}
      - {type: bind, source: /d, target: /d, bind: {create_host_path: false, propagation: rslave}}
secrets: {s: {file: /dev/null}}
volumes: {v: {}}
