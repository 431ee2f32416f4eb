# a deployer whose stack is above its quota and has a retired copy cannot make a further one by `--replace`
# Cause: api/routes/volume-sources.ts lacks the check that manager/quotas/restore-check.ts has for a restore.
violation: '^quota: .* a further retired copy above the quota: shoal deploy .*--replace'
commands: ['\nThe former \S+ is kept on LAST']
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { db: { mounts: [./data/db:/data/db] } } }
  - { shoal: access enable --ssh-only, in: ann/shop }
  - { shoal: user create ci-shop --role deployer --stack shop, in: ann/shop }
  - { shoal: protect --size 512M, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
  - { shoal: stack quota set shop --volume-size 256M, in: ann/shop }
  - { shoal: deploy --replace ./data/db, in: ann/shop, as: ci-shop }
  - { shoal: deploy --replace ./data/db, in: ann/shop, as: ci-shop }
