# after Ctrl-C, a deploy says that it goes on
output: 'To cancel it: shoal stack cancel shop'
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { web: {} } }
  - { shoal: deploy, in: ann/shop, meanwhile: { request: 25, signal: INT } }
