# an update by a client of API 1.41 leaves the mounts as they are
# Cause: manager/control/services.ts preserves other extensions, but not the two Subpath fields.
violation: '^(files|writes|running|result): '
commands: ['with API 1.41\nLAST']
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { web: { mounts: [./site:/etc/app/site:ro] } } }
  - { shoal: deploy, in: ann/shop }
  - { shoal: service scale shop_web=2, in: ann/shop, api: '1.41' }
