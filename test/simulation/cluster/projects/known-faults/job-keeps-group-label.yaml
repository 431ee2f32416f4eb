# a rollback removes a group's label that its revision lacks, although a job that runs once still has it
# Cause: a rollback leaves such a job as it is, and agreedLabels in manager/volume-model keeps the stored value while mounts disagree.
violation: '^protection: \S+ has shoal\.\S+, not ""'
commands: ['\$ shoal stack rollback [^]*of service \w+_migrate, and not set on']
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { migrate: { kind: job, mounts: [./data/db:/data/db] }, web: { dependsOn: migrate, mounts: [./data/db:/data/db] } } }
  - { shoal: deploy, in: ann/shop }
  - { shoal: protect --size 512M, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
  - { shoal: stack rollback shop, in: ann/shop }
  - { write: /data/db, stack: shop, service: web }
