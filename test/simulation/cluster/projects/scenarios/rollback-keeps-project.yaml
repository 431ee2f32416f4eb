# a service without any of Compose's options still belongs to its project after a rollback
output: 'stack rollback[^]*would create a second copy'
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { web: { env: true, replicas: 2 } } }
  - { shoal: deploy, in: ann/shop }
  - { edit: ./.env, in: ann/shop, text: VERSION=v2 }
  - { shoal: deploy, in: ann/shop }
  - { shoal: stack rollback shop, in: ann/shop }
  - { shoal: compose up -d, in: ann/shop }
