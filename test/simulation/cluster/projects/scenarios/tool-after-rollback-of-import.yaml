# `compose run` refuses a tool that would mount an imported volume while the services have the host's path
output: 'compose run[^]*have /srv/shop/db as the host.s path'
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { web: { mounts: [/srv/shop/db:/data/host] }, tool: { mounts: [/srv/shop/db:/data/host], more: { profiles: [tools] } } } }
  - { shoal: deploy web, in: ann/shop }
  - { shoal: protect --import /srv/shop/db, in: ann/shop }
  - { shoal: deploy web, in: ann/shop }
  - { shoal: stack rollback shop, in: ann/shop }
  - { shoal: compose run --rm tool true, in: ann/shop }
