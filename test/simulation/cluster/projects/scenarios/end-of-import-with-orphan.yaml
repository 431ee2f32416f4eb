# a deploy that ends an import is refused while a service that it leaves has the volume
output: 'shop_db would still have /srv/shop/db as volume[^]*--prune[^]*Service shop_web  Converged'
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { web: { mounts: [/srv/shop/db:/data/host] }, db: { mounts: [/srv/shop/db:/data/host] } } }
  - { shoal: protect --import /srv/shop/db, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
  - { compose: ann/shop, name: shop, services: { web: { mounts: [/srv/shop/db:/data/host] } } }
  - { shoal: protect --import none, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
  - { shoal: deploy --prune, in: ann/shop }
