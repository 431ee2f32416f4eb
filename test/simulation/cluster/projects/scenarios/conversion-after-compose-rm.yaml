# a deploy that finds only a network of "compose up" converts the data before it starts the services
output: 'Converted and verified shop_data.group'
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { web: { mounts: [./uploads:/data/uploads] } } }
  - { shoal: deploy, in: ann/shop }
  - { write: /data/uploads, stack: shop, service: web }
  - { shoal: stack rm shop, in: ann/shop }
  - { shoal: compose up -d, in: ann/shop }
  - { shoal: compose rm -f -s, in: ann/shop }
  - { shoal: protect --size 512M --no-rehearse, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
