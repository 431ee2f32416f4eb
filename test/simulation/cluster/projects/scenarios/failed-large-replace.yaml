# a failed `--replace` brings the data back, whatever its size
output: 'failed and was rolled back'
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { db: { env: true, mounts: [./data/db:/data/db] } } }
  - { shoal: deploy, in: ann/shop }
  - { write: /data/db, stack: shop, service: db, megabytes: 11 }
  - { edit: ./.env, in: ann/shop, text: VERSION=broken }
  - { shoal: deploy --replace ./data/db, in: ann/shop }
