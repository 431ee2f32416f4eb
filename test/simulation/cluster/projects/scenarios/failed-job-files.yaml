# a rollback brings back the files of a writable path that a job mounts too
output: 'failed and was rolled back'
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { migrate: { kind: job, env: true, mounts: [./conf:/etc/app/conf] }, web: { dependsOn: migrate, mounts: [./conf:/etc/app/conf] } } }
  - { shoal: deploy, in: ann/shop }
  - { edit: ./conf/main.conf, in: ann/shop, text: v2 }
  - { edit: ./.env, in: ann/shop, text: VERSION=broken }
  - { shoal: deploy, in: ann/shop }
