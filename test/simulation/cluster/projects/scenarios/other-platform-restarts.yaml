# an image for another platform restarts no service
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { web: { image: pulled } } }
  - { shoal: deploy, in: ann/shop }
  - { publish: v0, stack: shop, platform: arm64 }
  - { shoal: deploy, in: ann/shop }
