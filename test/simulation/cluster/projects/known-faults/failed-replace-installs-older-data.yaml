# a failed `--replace` brings back the data from just before it, and not that from before an earlier one
# Cause: after the first failure a container has written to the new files, so the earlier data stays stored under the version that the
# service's label names. The second rollback returns to that label, and runtime/volume/sources.ts installs what it finds.
violation: '^(writes|files): \S+ on \w+ has "row-[^"]*" in \S+ \(\./'
commands: ['\$ shoal deploy .*--replace ((?!\n\$ )[^])*failed and was rolled back[^]*\n\$ shoal deploy .*--replace LAST']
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
