# the remedy for the containers of Compose also removes those of "compose run"
output: 'compose down --remove-orphans --volumes[^]*Service shop_web  Converged'
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { web: { mounts: [db:/data/named] } } }
  - { shoal: compose run web sleep 1d, in: ann/shop, background: true }
  - { exit: shop }
  - { shoal: deploy --data empty, in: ann/shop }
  - { remedy: compose down }
