# a rehearsed deploy that was undone does not change where a rollback with data goes
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { migrate: { kind: job, image: pulled, schema: true }, web: { image: pulled, schema: true, dependsOn: migrate } } }
  - { shoal: protect --size 512M --no-rehearse, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
  - { publish: v1, stack: shop }
  - { shoal: deploy, in: ann/shop }
  - { publish: v2-fails-in-production, stack: shop }
  - { shoal: deploy --rehearse, in: ann/shop }
  - { shoal: stack rollback --with-data --force shop, in: ann/shop }
