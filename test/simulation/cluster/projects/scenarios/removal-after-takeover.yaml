# `stack rm --volumes` deletes a volume that the stack has taken over, with its retired copy, and names an older one that it keeps
output: 'Removing volume shop_index\n[^]*volume shop_logs stays on m1[^]*volume ls -q.*\nshop_logs\n[^]*STATUS\nshop_logs .*\n\$'
seed: 1
hosts: m1 m2
steps:
  - { compose: ann/shop, name: shop, services: { web: { mounts: [index:/data/index, db:/data/db, logs:/logs] } }, volumes: { index: { labels: { shoal.size: 256M } }, db: {}, logs: { labels: { shoal.size: 256M } } } }
  - { shoal: volume create --label shoal.size=256M shop_logs, in: ann/shop }
  - { shoal: compose up -d, in: ann/shop }
  - { shoal: deploy, in: ann/shop, on: m2 }
  - { write: /data/index, stack: shop, service: web }
  - { write: /data/db, stack: shop, service: web }
  - { shoal: stack rm --volumes shop, in: ann/shop, on: m2 }
  - { shoal: volume ls -q, in: ann/shop }
  - { wait: 5 }
  - { shoal: volume ls --cluster, in: ann/shop }
  - { shoal: deploy --data copy, in: ann/shop }
