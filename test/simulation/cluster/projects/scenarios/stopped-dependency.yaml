# a deploy that needs a stopped service is refused before its migration runs, and that of a stopped project succeeds
output: 'shop_worker depends on shop_web, which is stopped[^]*nothing runs'
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { migrate: { kind: job, image: pulled, schema: true }, web: { image: pulled, schema: true, dependsOn: migrate }, worker: { image: pulled, dependsOn: web } } }
  - { shoal: deploy, in: ann/shop }
  - { shoal: compose stop web, in: ann/shop }
  - { publish: v1, stack: shop }
  - { shoal: deploy, in: ann/shop }
  - { shoal: compose stop, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
  - { shoal: compose start, in: ann/shop }
