title: Drain a node for a reboot

task: |
  The service web has tasks on m1 and w1, and w1 needs a reboot. If you just
  switch it off, its tasks are missing until the managers notice. A drain moves
  them away first, and keeps new ones off the node.

  1. Drain w1, and wait until it has no task.
  2. Reboot it: "shoal lab kill w1", then "shoal lab start w1".
  3. Make it active again. Do the tasks come back by themselves?
  4. Get tasks of web onto w1 again, with 4 replicas as before.

  Commands: shoal node update, shoal node ls, shoal service ps,
            shoal swarm rebalance
  Manual:   docs/manual/services.md, "Drain a node" and "Rebalance"

lab:
  hosts:
    m1: {}
    w1: {}

setup: |
  shoal service create --quiet --name web --replicas 4 --update-monitor 1s localhost/web

checks:
  - goal: w1 was rebooted while it was drained
    timeline:
      - { subject: w1, message: was drained, until: was activated, missing: w1 was not drained yet }
      - { kind: power, subject: w1, message: was switched off, missing: w1 was not switched off while it was drained }
  - goal: w1 is active, and web runs its 4 replicas on both nodes
    nodes:
      w1: { availability: active }
    services:
      web: { original: true, replicas: 4, runs-on: [m1, w1] }

solution: |
  shoal node update --availability drain --wait w1
  shoal lab kill w1
  shoal lab start w1
  shoal node update --availability active w1
  shoal swarm rebalance
