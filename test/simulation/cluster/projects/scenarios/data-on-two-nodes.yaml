# a deploy refuses a service whose absolute path and group are on different nodes, and its remedy works
output: 'cannot run, since /srv/shop/db is on m1, but volume shop_data.group is on w1[^]*volume move[^]*Service shop_web  Converged'
seed: 1
hosts: m1 w1
steps:
  - { compose: ann/shop, name: shop, services: { web: { mounts: [/srv/shop/db:/data/host] }, db: { mounts: [./uploads:/data/uploads] } } }
  - { shoal: deploy, in: ann/shop }
  - { shoal: volume move shop_data.group w1, in: ann/shop }
  - { compose: ann/shop, name: shop, services: { web: { mounts: [/srv/shop/db:/data/host, ./uploads:/data/uploads] }, db: { mounts: [./uploads:/data/uploads] } } }
  - { shoal: deploy, in: ann/shop }
  - { remedy: volume move }
