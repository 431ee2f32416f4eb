# a rollback with data returns to the earlier job, and the next deploy does not repeat the migration
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { migrate: { kind: job, image: pulled, schema: true }, web: { image: pulled, schema: true, dependsOn: migrate } } }
  - { shoal: protect --size 512M --no-rehearse --updates notify, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
  - { publish: v1, stack: shop }
  - { shoal: deploy --pull, in: ann/shop }
  - { shoal: stack rollback --with-data --force shop, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
