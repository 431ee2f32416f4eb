# a scheduled update passes after a restore has brought back earlier files of a path
output: '\./conf keeps other files than the revision''s'
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { web: { image: pulled, mounts: [./conf:/etc/app/conf] } } }
  - { shoal: "protect --size 512M --no-rehearse --updates *\t*\t*\t*\t* --min-age 0", in: ann/shop }
  - { shoal: deploy, in: ann/shop }
  - { edit: ./conf/main.conf, in: ann/shop, text: two }
  - { shoal: deploy, in: ann/shop }
  - { shoal: volume restore --force --point POINT:1:shop_data.group shop_data.group, in: ann/shop }
  - { publish: v1, stack: shop }
