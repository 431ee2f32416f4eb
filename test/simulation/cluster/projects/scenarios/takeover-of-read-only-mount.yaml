# a directory that the engine has created replaces no files, also if a container mounts it read-only
output: 'Takeover from[^]*Data ./site/assets: copy \d+B'
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { db: { mounts: [./site/assets:/etc/app/assets] }, web: { dependsOn: db, mounts: ["./site/assets:/etc/app/assets:ro"] } } }
  - { edit: ./site/assets/style.css, in: ann/shop, text: v1 }
  - { shoal: compose up -d, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
