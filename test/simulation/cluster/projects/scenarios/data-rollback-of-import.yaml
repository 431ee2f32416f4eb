# a rollback with data says that it ends an import, also if it removes a job that has the volume
output: 'stack rollback --with-data[^]*Remove the import of /srv/shop/db'
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { web: { mounts: [./uploads:/data/uploads, /srv/shop/db:/data/host] } } }
  - { shoal: protect --size 512M --no-rehearse, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
  - { compose: ann/shop, name: shop, services: { web: { mounts: [./uploads:/data/uploads, /srv/shop/db:/data/host] }, migrate: { kind: job, mounts: [/srv/shop/db:/data/host] } } }
  - { shoal: protect --import /srv/shop/db, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
  - { shoal: stack rollback --with-data --force shop 1, in: ann/shop }
