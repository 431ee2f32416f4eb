# a rollback with data does not name replaced files that have been pruned since
output: 'with-data[^]*Restored\n(?![^]*\.former)'
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { web: { mounts: [./data:/data/all] } } }
  - { edit: ./data/db/seed, in: ann/shop, text: v1 }
  - { shoal: protect --size 512M --no-rehearse, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
  - { write: /data/all, stack: shop, service: web }
  - { edit: ./data/row-shop-1, in: ann/shop, text: v2 }
  - { shoal: deploy --replace ./data/row-shop-1, in: ann/shop }
  - { shoal: deploy --replace ./data, in: ann/shop }
  - { shoal: volume prune --retired --force, in: ann/shop }
  - { shoal: stack rollback --with-data --force shop, in: ann/shop }
