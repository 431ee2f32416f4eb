# an absolute path is on the host on which `compose down` has left the volumes, through any manager
output: 'path on m1, where the service stays'
seed: 1
hosts: m1 m2
steps:
  - { compose: ann/shop, name: shop, services: { web: { mounts: [/srv/shop/db:/data/host, db:/data/named] } } }
  - { shoal: compose up -d, in: ann/shop }
  - { write: /data/named, stack: shop, service: web, by: compose }
  - { shoal: compose down, in: ann/shop }
  - { shoal: deploy, in: ann/shop, on: m2 }
