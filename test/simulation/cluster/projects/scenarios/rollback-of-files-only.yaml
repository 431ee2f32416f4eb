# a deploy without a rollback says which files have changed, and `stack rollback` undoes that although only a job differs
output: '\./conf has the new files'
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { migrate: { kind: job, env: true, mounts: [./conf:/etc/app/conf] }, web: { dependsOn: migrate, mounts: [./conf:/etc/app/conf] } } }
  - { shoal: deploy, in: ann/shop }
  - { edit: ./conf/main.conf, in: ann/shop, text: v2 }
  - { edit: ./.env, in: ann/shop, text: VERSION=broken }
  - { shoal: deploy --no-rollback, in: ann/shop }
  - { shoal: stack rollback shop, in: ann/shop }
