# after `stack rm`, a deploy through another manager finds the data of an absolute path
# Cause: cli/deploy/host-paths.ts knows the path's node only from a deployed service.
violation: '^writes: .* has nothing in \S+ \(/srv/'
commands: [':/data/host  path on (\w+),[^]*\$ write /data/host[^]*:/data/host  path on (?!\1)LAST']
seed: 1
hosts: m1 m2
steps:
  - { compose: ann/shop, name: shop, services: { db: { mounts: [/srv/shop/db:/data/host] } } }
  - { shoal: deploy, in: ann/shop }
  - { write: /data/host, stack: shop, service: db }
  - { shoal: stack rm shop, in: ann/shop }
  - { shoal: deploy, in: ann/shop, on: m2 }
