# after a rollback with data, a service that shares a writable path can be restarted
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { web: { mounts: [./conf:/etc/app/conf] }, worker: { mounts: [./conf:/etc/app/conf] } } }
  - { shoal: protect --size 512M --no-rehearse, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
  - { edit: ./conf/main.conf, in: ann/shop, text: v2 }
  - { shoal: deploy, in: ann/shop }
  - { shoal: stack rollback --with-data --force shop, in: ann/shop }
  - { shoal: service restart shop_worker, in: ann/shop }
