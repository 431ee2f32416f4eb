# a rollback is refused if `--replace` has made its directory a file that is data now
output: 'revision 1 mounts \./state\.db as a directory, and it is now a file'
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { web: { mounts: [./state.db:/data/state.db] } } }
  - { edit: ./state.db, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
  - { write: /data/state.db, stack: shop, service: web }
  - { edit: ./state.db, in: ann/shop, text: import }
  - { shoal: deploy --replace ./state.db, in: ann/shop }
  - { write: /data/state.db, stack: shop, service: web }
  - { shoal: stack rollback shop, in: ann/shop }
