# after an import that has failed without a rollback, no task goes on with the host's path
output: 'it would mount /srv/shop/db of the host[^]*stack rollback[^]*Service shop_db  Converged[^]*--no-rollback[^]*shoal deploy #[^]*Service shop_db  Converged'
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { web: { mounts: [/srv/shop/db:/data/host] }, api: { dependsOn: db, mounts: [/srv/shop/db:/data/host] }, db: { dependsOn: web, replicas: 2, mounts: [/srv/shop/db:/data/host] } } }
  - { shoal: deploy, in: ann/shop }
  - { shoal: protect --import /srv/shop/db, in: ann/shop }
  - { compose: ann/shop, name: shop, services: { web: { mounts: [/srv/shop/db:/data/host] }, api: { dependsOn: db, mounts: [/srv/shop/db:/data/host] }, db: { dependsOn: web, replicas: 2, mounts: [/srv/shop/db:/data/host], tag: no-shell } } }
  - { shoal: deploy --no-rollback, in: ann/shop }
  - { write: /data/host, stack: shop, service: web }
  - { shoal: service ps --no-trunc shop_api, in: ann/shop }
  - { shoal: stack rollback shop, in: ann/shop }
  - { shoal: deploy --no-rollback, in: ann/shop }
  - { write: /data/host, stack: shop, service: web }
  - { compose: ann/shop, name: shop, services: { web: { mounts: [/srv/shop/db:/data/host] }, api: { dependsOn: db, mounts: [/srv/shop/db:/data/host] }, db: { dependsOn: web, replicas: 2, mounts: [/srv/shop/db:/data/host] } } }
  - { shoal: deploy, in: ann/shop }
