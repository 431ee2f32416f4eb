# a failed `--replace` brings back the data from just before it, and not that from before an earlier one
output: 'not all files: ./state.db keeps the files of the failed deploy, since a container has written to them. The former files are kept on m1: shoal volume cp --retired [^]*failed and was rolled back'
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { web: { env: true }, db: { mounts: [./state.db:/data/state.db] } } }
  - { shoal: deploy, in: ann/shop }
  - { write: /data/state.db, stack: shop, service: db }
  - { edit: ./.env, in: ann/shop, text: VERSION=broken }
  - { shoal: deploy --replace ./state.db, in: ann/shop, writes: true }
  - { write: /data/state.db, stack: shop, service: db }
  - { shoal: deploy --replace ./state.db, in: ann/shop }
