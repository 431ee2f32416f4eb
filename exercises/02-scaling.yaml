title: Scale a service, and see it repair itself

task: |
  The service web runs one task, which is one container, on a swarm of m1 and w1.
  You do not start a service's containers yourself. You say how many you want,
  and the managers keep it so, also when one fails.

  1. Scale web to 4 replicas, and find out where they run.
  2. Ask several times which task answers:
       shoal lab exec client curl -s http://m1:8080/cgi-bin/who
  3. Kill one of web's containers on its host, and watch what the swarm does.

  "shoal lab exec HOST COMMAND" runs a command on a host.

  Commands: shoal service ls, shoal service scale, shoal service ps;
            on a host: shoal ps, shoal kill
  Manual:   docs/manual/services.md, "Create and scale"

lab:
  hosts:
    m1: {}
    w1: {}

setup: |
  shoal service create --quiet --name web --publish 8080:80 --update-monitor 1s localhost/web

checks:
  - goal: web runs 4 replicas
    services:
      web: { original: true, replicas: 4 }
  - goal: A container of web has failed
    timeline:
      - kind: task
        subject: web
        except: [lost with its node, host or daemon went down, while the daemon was down]
        missing: no container of web was killed yet
    hint: Kill only the container. The failure of a whole host does not count.

solution: |
  shoal service scale web=4
  shoal lab exec w1 shoal kill "$(shoal lab exec w1 shoal ps --quiet --latest)"
  shoal service ps web
