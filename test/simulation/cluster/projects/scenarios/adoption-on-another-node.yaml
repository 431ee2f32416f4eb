# the adoption of one retired copy on another node than its group's home is refused
output: 'whose members change together'
seed: 1
hosts: m1 w1
steps:
  - { compose: ann/shop, name: shop, services: { web: { mounts: [./uploads:/data/uploads, db:/data/named] } } }
  - { shoal: node update --availability pause w1, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
  - { shoal: node update --availability active w1, in: ann/shop }
  - { write: /data/uploads, stack: shop, service: web }
  - { edit: ./uploads/import, in: ann/shop, text: import }
  - { shoal: deploy --replace ./uploads, in: ann/shop }
  - { shoal: volume move shop_data.group w1, in: ann/shop }
  - { shoal: volume adopt --force --retired shop_uploads-1e7611c8 m1, in: ann/shop }
