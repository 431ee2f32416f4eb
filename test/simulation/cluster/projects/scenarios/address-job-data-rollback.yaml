# a rollback with data keeps the address job
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { db: { env: true, mounts: [db:/data/named] }, dns: { kind: address job, env: true } } }
  - { shoal: gateway enable, in: ann/shop }
  - { shoal: node update --label-add shoal.public-address=203.0.113.1 m1, in: ann/shop }
  - { shoal: protect --size 512M --no-rehearse, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
  - { edit: ./.env, in: ann/shop, text: VERSION=2 }
  - { shoal: deploy, in: ann/shop }
  - { shoal: stack rollback --with-data --force shop, in: ann/shop }
