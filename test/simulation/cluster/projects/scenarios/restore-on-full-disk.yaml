# a failed update is undone with its data although the disk is full for a few seconds
seed: 196988060
hosts: m1 m2 m3
steps:
  - { rehearse: production, meanwhile: { phase: restore, afterMs: 0, fault: { name: full disk, seconds: 7, victim: any, seed: 262 } } }
