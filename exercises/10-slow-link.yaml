title: Work with a slow link between two sites

task: |
  The managers m1 and m2 are in site a, and m3 is in site b. A change only waits
  for a majority of the managers, so a slow link to one of three does not slow the
  swarm down. Requests to tasks behind that link do suffer.

  1. Limit the link between the sites to 1mbit, and leave it so.
  2. Create a config named large, with 400 kB of any data, such as that of
     "head -c 400000 /dev/urandom". With "shoal lab watch" in a second terminal,
     see whose commit index lags. Did your command have to wait for it? Heartbeats
     queue behind the data, so that manager may even miss its leader for a while.
  3. Keep the 3 replicas of the service web in site a, with a placement
     constraint. Each node has the label site. Leave m3 active for other services.

  Commands: shoal config create, shoal service update, shoal service ps,
            shoal lab link GROUP GROUP
  Manual:   docs/reference/lab.md, "Faults"; docs/manual/services.md, "Placement"

lab:
  hosts:
    m1: { site: a }
    m2: { site: a }
    m3: { site: b }

setup: |
  shoal service create --quiet --name web --replicas 3 --update-monitor 1s localhost/web

checks:
  - goal: The link between the sites has at most 1mbit, and m3 is still an active manager
    links:
      - { between: [a, b], rate: 1mbit }
    hosts:
      m3: up
    nodes:
      m3: { role: manager, availability: active, state: any }
  - goal: There is a config named large, of 400 kB
    configs:
      large: { min-size: 400000 }
  - goal: web runs its 3 replicas in site a
    services:
      web: { original: true, replicas: 3, not-on: [m3], constraints-exclude: [m3] }

solution: |
  shoal lab link a b --rate 1mbit
  head -c 400000 /dev/urandom | shoal config create large -
  shoal lab watch --no-stream
  shoal service update --constraint-add node.labels.site==a web
