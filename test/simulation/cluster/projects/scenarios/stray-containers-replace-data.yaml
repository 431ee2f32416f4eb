# a deploy keeps the cluster's data although `compose up` has left containers
output: 'Takeover from[^]*Data ./uploads: keep the data on m1'
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { db: { mounts: [./uploads:/data/uploads] } } }
  - { shoal: deploy, in: ann/shop }
  - { write: /data/uploads, stack: shop, service: db }
  - { shoal: stack rm shop, in: ann/shop }
  - { shoal: compose up -d, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
