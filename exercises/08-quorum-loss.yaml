title: Recover from the loss of the quorum

task: |
  The swarm had the managers m1, m2 and m3. Somebody has run "swarm leave --force"
  on m2 and m3, which deleted their copies of its state. One manager of three is
  no majority, or quorum: the containers on m1 keep running, but nothing can be
  changed, and waiting does not help.

  1. Try to list the nodes, and read the error.
  2. Make m1 continue as the only manager. Keep the swarm and its service web.
  3. Remove the old nodes of m2 and m3. A manager has to be demoted first.
  4. Join both hosts as managers again, so that the swarm survives the next failure.

  "shoal lab exec HOST COMMAND" runs a command on a host.

  Commands: shoal status, shoal swarm recover, shoal node ls, shoal node demote,
            shoal node rm, shoal swarm join-token, shoal swarm join
  Manual:   docs/manual/recover.md, "The quorum"

lab:
  hosts:
    m: { count: 3 }

setup: |
  shoal service create --quiet --name web --constraint node.hostname==m1 --update-monitor 1s localhost/web
  shoal lab exec m3 shoal swarm leave --force
  shoal lab exec m2 shoal swarm leave --force

checks:
  - goal: The swarm has a leader again, and still runs web
    swarm: { original: true }
    services:
      web: { original: true, replicas: 1+ }
  - goal: m1, m2 and m3 are managers, and the old nodes are gone
    nodes:
      m1: { role: manager }
      m2: { role: manager }
      m3: { role: manager }
    swarm: { nodes: 3 }

solution: |
  shoal lab exec m1 shoal swarm recover --force
  shoal lab exec m1 shoal node demote m2 m3
  shoal lab exec m1 shoal node rm --force m2 m3
  TOKEN=$(shoal lab exec m1 shoal swarm join-token --quiet manager)
  shoal lab exec m2 shoal swarm join --token "$TOKEN" m1
  shoal lab exec m3 shoal swarm join --token "$TOKEN" m1
