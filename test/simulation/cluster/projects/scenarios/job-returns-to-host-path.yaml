# a rollback to the time before an import returns the job to the host's path too, and the next import runs it again
output: 'compose restart[^]*Copied m1:/srv/shop/db[^]*shop_migrate +0/1 complete'
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { migrate: { kind: job, mounts: [/srv/shop/db:/data/host] }, web: { dependsOn: migrate, mounts: [/srv/shop/db:/data/host] } } }
  - { shoal: deploy, in: ann/shop }
  - { shoal: protect --import /srv/shop/db, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
  - { shoal: stack rollback shop, in: ann/shop }
  - { shoal: compose restart, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
