# compose restart does not run the job of a profile that is not active
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { web: {}, seed: { kind: job, profile: setup } } }
  - { shoal: deploy --profile setup, in: ann/shop }
  - { shoal: compose restart, in: ann/shop }
