# adopting a copy of a group that lacks a member says that tasks wait, and how to undo it
output: 'that copy lacks shop_uploads-1e7611c8, whose tasks now wait[^]*volume adopt[^]*converged'
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { web: { mounts: [./data:/data/all] } } }
  - { shoal: deploy, in: ann/shop }
  - { shoal: protect --size 512M --no-rehearse, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
  - { compose: ann/shop, name: shop, services: { web: { mounts: [./data:/data/all, ./uploads:/data/uploads] } } }
  - { shoal: deploy, in: ann/shop }
  - { write: /data/uploads, stack: shop, service: web }
  - { shoal: volume adopt --force --retired shop_data.group m1, in: ann/shop }
  - { shoal: service restart shop_web, in: ann/shop }
