# a deploy keeps the cluster's data although `compose up` has left containers
# Cause: cli/deploy/data-source.ts chooses a takeover whatever the volume has, and runtime/volume/sources.ts always replaces.
violation: '^(writes|files): .*\((\./|\w+:/)'
commands: ['\$ shoal stack rm [^]*\nTakeover from [^]*keep the cluster''s files as a former copy(?![^]*\n\$ shoal (deploy|stack|volume))']
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { db: { mounts: [./uploads:/data/uploads] } } }
  - { shoal: deploy, in: ann/shop }
  - { write: /data/uploads, stack: shop, service: db }
  - { shoal: stack rm shop, in: ann/shop }
  - { shoal: compose up -d, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
