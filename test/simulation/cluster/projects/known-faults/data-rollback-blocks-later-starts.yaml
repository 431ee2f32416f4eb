# after a rollback with data, a service that shares a writable path can be restarted
# Cause: runtime/volume/image-points.ts keeps the stored versions, so sources.ts installs the present one at every start, and
# worker/volumes/source-gate.ts waits for a stop that nobody orders.
violation: '^(command-end: shoal (service (restart|run|scale|update)|(deploy|stack rollback) .*task is starting)|running: |operation-end: the update)'
commands: ['\nData \S+: (changed: copy|copy .* as a former copy)[^]*\nVolume \S+ returns to ']
seed: 1
hosts: m1
steps:
  - { compose: ann/shop, name: shop, services: { web: { mounts: [./conf:/etc/app/conf] }, worker: { mounts: [./conf:/etc/app/conf] } } }
  - { shoal: protect --size 512M, in: ann/shop }
  - { shoal: deploy, in: ann/shop }
  - { edit: ./conf/main.conf, in: ann/shop, text: v2 }
  - { shoal: deploy, in: ann/shop }
  - { shoal: stack rollback --with-data --force shop, in: ann/shop }
  - { shoal: service restart shop_worker, in: ann/shop }
