# the rollback of a deploy whose migration has failed returns to the earlier job
violation: '^(revision|image): the job \S+ has |^compose: shoal compose (re)?start has failed|^one-release: .* job with data'
commands: ['Skipped: jobs are not run again|the deploy failed and was rolled back|The data is as before']
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { migrate: { kind: job, image: pulled, schema: true }, web: { image: pulled, schema: true, dependsOn: migrate } } }
  - { shoal: deploy, in: ann/shop }
  - { publish: v1-fails, stack: shop }
  - { shoal: deploy, in: ann/shop }
  - { shoal: compose stop, in: ann/shop }
  - { shoal: compose start, in: ann/shop }
