# after `stack rm`, a deploy through another manager finds the data of an absolute path
output: ':/data/host  path on m1,[^]*:/data/host  path on m1,'
seed: 1
hosts: m1 m2
steps:
  - { compose: ann/shop, name: shop, services: { db: { mounts: [/srv/shop/db:/data/host] } } }
  - { shoal: deploy, in: ann/shop }
  - { write: /data/host, stack: shop, service: db }
  - { shoal: stack rm shop, in: ann/shop }
  - { shoal: deploy, in: ann/shop, on: m2 }
