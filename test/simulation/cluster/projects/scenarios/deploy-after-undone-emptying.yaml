# a deploy succeeds after a named volume was emptied, and its data was adopted again
output: 'volume adopt[^]*shoal deploy(?![^]*failed)'
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { migrate: { kind: job, mounts: [db:/data/named] }, web: { mounts: [./data:/data/all] }, db: { mounts: [db:/data/named] } } }
  - { shoal: deploy, in: ann/shop }
  - { write: /data/named, stack: shop, service: db }
  - { compose: ann/shop, name: shop, services: { migrate: { kind: job, mounts: [db:/data/named] }, web: { mounts: [./data:/data/all] } } }
  - { shoal: deploy --prune, in: ann/shop }
  - { shoal: deploy --replace db --data empty, in: ann/shop }
  - { shoal: deploy --replace db --data empty, in: ann/shop }
  - { shoal: stack rollback shop, in: ann/shop }
  - { shoal: volume adopt --force --retired shop_db m1, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
