# the build of a copy does not reach its source
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { web: { image: built, build: named, schema: true, replicas: 2 }, worker: { image: built, replicas: 2 } } }
  - { shoal: protect --size 512M --no-rehearse, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
  - { clone: ann/shop, to: ann/branch }
  - { edit: ./app/release, in: ann/branch, text: v1 }
  - { shoal: deploy -p copy-shop --copy-of shop --data copy, in: ann/branch }
  - { shoal: deploy worker, in: ann/shop }
