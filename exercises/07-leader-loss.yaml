title: Lose the leader

task: |
  The managers m1, m2 and m3 each have a copy of the swarm's state, and one of
  them, the leader, orders all changes. A change counts once a majority has stored
  it, so three managers keep working when one fails, even the leader.

  1. Find the leader, and switch its host off.
  2. Watch the other two elect a new one. What happens to the term?
  3. While the host is off, scale the service web to 3 replicas or more.
  4. Start the host again. Does it become the leader again?

  Keep "shoal lab watch" running in a second terminal.

  Commands: shoal node ls, shoal service scale, shoal timeline,
            shoal lab kill HOST
            shoal lab start HOST
  Manual:   docs/manual/cluster.md, "Host failure"

lab:
  hosts:
    m: { count: 3 }

setup: |
  shoal service create --quiet --name web --update-monitor 1s localhost/web

checks:
  - goal: web was scaled while the old leader was off
    timeline:
      - { kind: power, message: was switched off, until: was switched on, missing: no host was switched off yet }
      - { kind: election, message: ', after', missing: no other manager has become the leader while a host was off }
      - { subject: web, message: was scaled, missing: web was not scaled while the old leader was off }
    hint: If you have taken the steps in another order, repeat them, with another number of replicas.
  - goal: web runs 3 replicas or more
    services:
      web: { original: true, replicas: 3+ }
  - goal: All three managers are reachable
    nodes:
      m1: { role: manager }
      m2: { role: manager }
      m3: { role: manager }

solution: |
  LEADER=$(shoal node ls | grep Leader | grep -o ' m[123] ')
  shoal lab kill $LEADER
  until shoal service scale --detach web=3; do sleep 1; done
  shoal lab start $LEADER
  shoal node ls
