# `compose restart` works after a rollback that has returned the servers and their job to an imported path
output: 'Remove the import of [^]*shop_migrate +Restarting\n *Service shop_migrate +Started'
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { migrate: { kind: job, mounts: [/srv/shop/db:/data/host] }, web: { dependsOn: migrate, mounts: [/srv/shop/db:/data/host] } } }
  - { shoal: protect --import /srv/shop/db, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
  - { shoal: protect --import none, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
  - { shoal: stack rollback shop, in: ann/shop }
  - { shoal: compose restart, in: ann/shop }
