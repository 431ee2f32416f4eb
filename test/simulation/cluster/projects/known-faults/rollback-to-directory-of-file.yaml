# a rollback mounts a path as a file, or says that it cannot, if `--replace` has made the directory a file that is data now
violation: '^writes: \S+ on \w+ has nothing in /data/state\.db \('
commands:
  - '\$ write /data/state\.db/row[^]*--replace \./state\.db[^]*\$ write /data/state\.db\n[^]*\$ shoal stack rollback'
  - 'LAST\./state\.db keeps its data, since a container has written to it'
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
