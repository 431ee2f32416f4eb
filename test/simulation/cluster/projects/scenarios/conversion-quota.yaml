# a deployer whose stack is above its quota and has a retired copy cannot make a further one by a conversion
output: 'above its quota of volumes .* a conversion would add'
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { db: { mounts: [db:/data/named] } } }
  - { shoal: access enable --ssh-only, in: ann/shop }
  - { shoal: user create ci-shop --role deployer --stack shop, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
  - { shoal: protect --size 512M --no-rehearse, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
  - { shoal: stack quota set shop --volume-size 256M, in: ann/shop }
  - { shoal: protect --size 400M --no-rehearse, in: ann/shop }
  - { shoal: deploy, in: ann/shop, as: ci-shop }
