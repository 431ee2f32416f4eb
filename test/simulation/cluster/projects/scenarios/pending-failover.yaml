# the protection of a project says that its automatic failover waits for managers
output: '"Reason": "it fails over automatically once it is deployed with three managers"'
seed: 1
hosts: m1 w1
steps:
  - { compose: ann/shop, name: shop, services: { web: { mounts: [./data:/data/all] } } }
  - { shoal: protect --standby --size 512M --no-rehearse, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
  - { wait: 30 }
  - { shoal: volume inspect --cluster shop_data.group, in: ann/shop }
