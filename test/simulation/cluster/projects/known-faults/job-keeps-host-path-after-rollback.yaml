# `compose restart` works after a rollback that has returned the servers to an imported path, and has left their job
violation: '^compose: shoal compose (re)?start.* has failed: .*_migrate: it would mount /srv/\S+ of the host, which is a volume for'
commands:
  - 'Remove the import of [^]*Skipped: jobs are not run again'
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { migrate: { kind: job, mounts: [/srv/shop/db:/data/host] }, web: { dependsOn: migrate, mounts: [/srv/shop/db:/data/host] } } }
  - { shoal: protect --import /srv/shop/db, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
  - { shoal: protect --import none, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
  - { shoal: stack rollback shop, in: ann/shop }
  - { shoal: compose restart, in: ann/shop }
