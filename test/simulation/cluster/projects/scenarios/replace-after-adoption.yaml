# a deploy sends new files to an adopted volume, and returns it to its group
output: 'volume adopt[^]*Converted and verified shop_data.group'
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { web: { mounts: [./conf:/etc/app/conf, ./data/db:/data/db] } } }
  - { shoal: protect --size 512M --no-rehearse, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
  - { write: /data/db, stack: shop, service: web }
  - { edit: ./data/db/import, in: ann/shop, text: import }
  - { shoal: deploy --replace ./data/db, in: ann/shop }
  - { shoal: volume adopt --force --retired shop_data-db-7cbaca2e m1, in: ann/shop }
  - { shoal: deploy --replace ./data/db, in: ann/shop }
  - { write: /data/db, stack: shop, service: web }
