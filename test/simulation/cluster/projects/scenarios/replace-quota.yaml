# a deployer whose stack is above its quota and has a retired copy cannot make a further one by `--replace`
output: 'above its quota of volumes .* a replacement would add'
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { db: { mounts: [./data/db:/data/db] } } }
  - { shoal: access enable --ssh-only, in: ann/shop }
  - { shoal: user create ci-shop --role deployer --stack shop, in: ann/shop }
  - { shoal: protect --size 512M --no-rehearse, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
  - { shoal: stack quota set shop --volume-size 256M, in: ann/shop }
  - { shoal: deploy --replace ./data/db, in: ann/shop, as: ci-shop }
  - { shoal: deploy --replace ./data/db, in: ann/shop, as: ci-shop }
