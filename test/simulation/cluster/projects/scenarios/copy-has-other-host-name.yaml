# a copy has the host names of its source
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { web: { mounts: [ db:/data/named ] } } }
  - { shoal: protect --size 512M --no-rehearse, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
  - { shoal: deploy -p copy-shop --copy-of shop --data copy, in: ann/shop }
