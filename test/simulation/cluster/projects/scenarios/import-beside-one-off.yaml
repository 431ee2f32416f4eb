# an import stops the one-off containers of the services that mount the path, as a move does
output: 'Data /srv/shop/db: stop shop_web[^]*Service shop_web  Converged'
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { web: { mounts: [/srv/shop/db:/data/host] } } }
  - { shoal: deploy, in: ann/shop }
  - { shoal: service run shop_web sleep 1d, in: ann/shop, background: true }
  - { write: /data/host, stack: shop, service: web, by: one-off }
  - { shoal: protect --import /srv/shop/db, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
