# a deploy that needs a stopped service is refused before its migration runs, or succeeds
violation: '^result: shoal deploy.* has failed without a cause: '
commands: ['rolled back: service \S+ it is stopped: LAST']
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { migrate: { kind: job, image: pulled, schema: true }, web: { image: pulled, schema: true, dependsOn: migrate }, worker: { image: pulled, dependsOn: web } } }
  - { shoal: deploy, in: ann/shop }
  - { shoal: compose stop web, in: ann/shop }
  - { publish: v1, stack: shop }
  - { shoal: deploy, in: ann/shop }
