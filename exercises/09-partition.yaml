title: Cut off a minority

task: |
  In a network partition all hosts keep running, and each side takes the other
  for failed. Only a side with a majority of the managers accepts changes, so the
  two sides never disagree about the swarm's state.

  1. Cut m3 off from m1 and m2, and wait until the swarm lists it as Down.
  2. Scale the service web to 4 replicas or more. Try it on m3 first:
       shoal lab exec m3 shoal service scale web=4
     Does m3 still run its container?
  3. Run the check now, while m3 is cut off. It remembers this step.
  4. Repair the network, and watch m3 catch up.

  Keep "shoal lab watch" running in a second terminal.

  Commands: shoal node ls, shoal service scale, shoal service ps,
            shoal lab partition GROUP GROUP
            shoal lab heal
  Manual:   docs/reference/lab.md, "Faults"

lab:
  hosts:
    m: { count: 3 }

setup: |
  shoal service create --quiet --name web --replicas 3 --update-monitor 1s localhost/web

checks:
  - goal: web was scaled while m3 was cut off
    remember: true
    hosts: { m3: up }
    links:
      - { between: [m3, 'm1,m2'], partition: true }
    timeline:
      - { kind: problem, subject: m3, missing: the swarm has not noticed the loss of m3 yet }
      - { subject: web, message: was scaled, missing: 'web was not scaled after m3 was lost: if you did that earlier, scale it once more' }
    hint: Run the check before you repair the network. If you have, cut m3 off again.
  - goal: web runs 4 replicas or more
    services:
      web: { original: true, replicas: 4+ }
  - goal: The network is whole, and all three managers are reachable
    healed: true
    nodes:
      m1: { role: manager }
      m2: { role: manager }
      m3: { role: manager }

solution: |
  shoal lab partition m1,m2 m3
  until shoal node ls | grep ' m3 .*Down'; do sleep 3; done
  shoal service scale web=4
  shoal lab exercise --check
  shoal lab heal
