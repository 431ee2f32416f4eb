# with the setting updates, a new service gets the image that the project has under that name
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { web: { image: pulled } } }
  - { shoal: protect --updates notify, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
  - { publish: v1, stack: shop }
  - { compose: ann/shop, name: shop, services: { web: { image: pulled }, worker: { image: pulled } } }
  - { shoal: deploy, in: ann/shop }
