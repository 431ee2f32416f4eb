# a volume without a size on another node than the home does not make a quota refuse the deploy
output: 'compose down[^]*Service shop_web  Converged'
seed: 1
hosts: m1 m2
steps:
  - { compose: ann/shop, name: shop, services: { web: { mounts: [db:/data/named], more: { deploy: { placement: { constraints: [node.hostname==m1] } } } } } }
  - { shoal: protect --size 512M --no-rehearse, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
  - { shoal: stack quota set shop --volume-size 768M, in: ann/shop }
  - { shoal: stack rm shop, in: ann/shop }
  - { shoal: compose create, in: ann/shop, on: m2 }
  - { shoal: compose down, in: ann/shop, on: m2 }
  - { shoal: deploy, in: ann/shop }
