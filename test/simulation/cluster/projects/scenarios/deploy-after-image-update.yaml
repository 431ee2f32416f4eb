# a deploy undoes `service update --image`, also for a service that keeps its image
output: 'service update[^]*Service shop_web  Updating'
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { web: { more: { pull_policy: missing } } } }
  - { shoal: deploy, in: ann/shop }
  - { shoal: service update --image registry.example.com/app:4 shop_web, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
