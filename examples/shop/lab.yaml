# The shop on five simulated hosts, at https://shop.localhost:8443 and http://127.0.0.1:8080. docs/reference/lab.md describes it.
name: shop

hosts:
  m1: { role: manager, labels: { shop.admin: 'true' } }
  m2: { role: manager }
  m3: { role: manager, labels: { shop.db: 'true' } }
  w: { count: 2 }

gateway: true

publish:
  - '8443:443' # the gateway
  - '8080:8080' # nginx
  - '8081:8081' # Traefik

# From this machine's engine.
images:
  - ${REGISTRY:-localhost}/shop/db:1
  - ${REGISTRY:-localhost}/shop/cache:1
  - ${REGISTRY:-localhost}/shop/app:${APP_VERSION:-1}
  - ${REGISTRY:-localhost}/shop/web:1
  - ${REGISTRY:-localhost}/shop/etcd:1
  - ${REGISTRY:-localhost}/shop/prometheus:1
  - ${TRAEFIK_IMAGE:-traefik:v3.6}

secrets:
  shop_db_password: { random: true }

stacks:
  shop:
    file: stack.yaml
    # The discovery socket of the host that a task runs on. /run/shoal would be the machine's.
    environment: { DISCOVERY_DIR: /etc/shoal/discovery }
