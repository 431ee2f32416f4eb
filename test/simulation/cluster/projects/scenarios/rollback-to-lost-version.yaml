# a rollback to a version that a restore has dropped fails, and the next deploy ends the problem
output: '\./conf has not got the earlier files[^]*has other files than its stack''s revision'
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { web: { mounts: [./conf:/etc/app/conf] } } }
  - { shoal: protect --size 512M --no-rehearse, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
  - { edit: ./conf/main.conf, in: ann/shop, text: v2 }
  - { shoal: deploy, in: ann/shop }
  - { shoal: stack rollback --with-data --force shop, in: ann/shop }
  - { shoal: stack rollback shop 2, in: ann/shop }
  - { wait: 30 }
  - { shoal: stack status shop, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
