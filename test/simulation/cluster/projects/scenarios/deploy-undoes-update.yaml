# a deploy does not undo a scheduled update that has ended while its command was running
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { migrate: { kind: job, image: pulled, schema: true }, web: { image: pulled, schema: true, dependsOn: migrate } } }
  - { shoal: "protect --size 512M --no-rehearse --updates *\t*\t*\t*\t* --min-age 0", in: ann/shop }
  - { shoal: deploy, in: ann/shop }
  - { shoal: deploy, in: ann/shop, meanwhile: { publish: v1 } }
