# an adoption names the volume that stays on the former home, and its remedy works
output: 'volume shop_index stays on w1, so tasks that mount both volumes wait[^]*volume adopt --retired shop_index m1'
seed: 1
hosts: m1 w1
steps:
  - { compose: ann/shop, name: shop, services: { web: { mounts: [./uploads:/data/uploads, index:/data/index] } }, volumes: { index: { labels: { shoal.size: 256M } } } }
  - { shoal: deploy, in: ann/shop }
  - { shoal: volume move shop_data.group w1, in: ann/shop }
  - { shoal: volume adopt --force --retired shop_data.group m1, in: ann/shop }
