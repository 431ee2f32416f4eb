# a quota refuses a project's data without a size, and its remedy works, also after `stack rm`
output: 'has no size: .*protect --size SIZE[^]*Converted and verified[^]*Service shop_db  Converged'
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { db: { mounts: [db:/data/named] } } }
  - { shoal: deploy, in: ann/shop }
  - { write: /data/named, stack: shop, service: db }
  - { shoal: stack rm shop, in: ann/shop }
  - { shoal: stack quota set shop --volume-size 4G, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
  - { shoal: protect --size 512M --no-rehearse, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
