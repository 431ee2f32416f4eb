# an adoption during a prune gets a copy or is refused, and never leaves the volume without data
output: 'volume adopt'
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { web: { mounts: [./data:/data/all] } } }
  - { shoal: deploy, in: ann/shop }
  - { write: /data/all, stack: shop, service: web }
  - { shoal: deploy --replace ./data, in: ann/shop }
  - { write: /data/all, stack: shop, service: web }
  - { shoal: deploy --replace ./data, in: ann/shop }
  - { shoal: volume adopt --force --retired shop_data-c2bbd0a0 m1, in: ann/shop, meanwhile: { request: 1, shoal: volume prune --retired --force } }
  - { shoal: service restart shop_web, in: ann/shop }
