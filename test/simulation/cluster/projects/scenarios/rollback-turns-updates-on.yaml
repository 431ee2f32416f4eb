# a rollback does not turn the schedule of updates on
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { web: { image: pulled, schema: true, env: true } } }
  - { shoal: "protect --size 512M --no-rehearse --updates *\t*\t*\t*\t* --min-age 0", in: ann/shop }
  - { shoal: deploy, in: ann/shop }
  - { shoal: protect --updates notify, in: ann/shop }
  - { edit: ./.env, in: ann/shop, text: VERSION=2 }
  - { shoal: deploy, in: ann/shop }
  - { shoal: stack rollback shop, in: ann/shop }
  - { publish: v1, stack: shop }
