# a rollback removes a group's label that its revision lacks, although a job that runs once still has it
output: 'stack rollback shop[^]*Remove the restore points of shop_data.group'
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { migrate: { kind: job, mounts: [./data/db:/data/db] }, web: { dependsOn: migrate, mounts: [./data/db:/data/db] } } }
  - { shoal: deploy, in: ann/shop }
  - { shoal: protect --size 512M --no-rehearse, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
  - { shoal: stack rollback shop, in: ann/shop }
  - { write: /data/db, stack: shop, service: web }
