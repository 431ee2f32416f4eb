# a failed `--replace` brings the data back, or says where it is
# Cause: more than 10 MB are not brought back, and cli/deploy/deploy-project.ts names the former copy only after a success.
violation: '^(writes|files): \S+ on \w+ has (?!"row-).*\(\./'
commands: ['\$ shoal deploy .*--replace LAST[^]*failed and was rolled back']
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { db: { env: true, mounts: [./data/db:/data/db] } } }
  - { shoal: deploy, in: ann/shop }
  - { write: /data/db, stack: shop, service: db, megabytes: 11 }
  - { edit: ./.env, in: ann/shop, text: VERSION=broken }
  - { shoal: deploy --replace ./data/db, in: ann/shop }
