# a new group gets the node of a volume that its services mount too
output: 'Data ./conf  Copying to m2'
seed: 1
hosts: m1 m2
steps:
  - { compose: ann/shop, name: shop, services: { web: { mounts: [./conf:/etc/app/conf, index:/data/index] } }, volumes: { index: { labels: { shoal.size: 256M } } } }
  - { shoal: protect --size 512M --no-rehearse, in: ann/shop }
  - { shoal: compose create, in: ann/shop, on: m2 }
  - { shoal: compose down, in: ann/shop, on: m2 }
  - { shoal: deploy --data copy, in: ann/shop }
