# the rollback of a deploy whose migration has failed returns to the earlier job
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { migrate: { kind: job, image: pulled, schema: true }, web: { image: pulled, schema: true, dependsOn: migrate } } }
  - { shoal: deploy, in: ann/shop }
  - { publish: v1-fails, stack: shop }
  - { shoal: deploy, in: ann/shop }
  - { shoal: compose stop, in: ann/shop }
  - { shoal: compose start, in: ann/shop }
