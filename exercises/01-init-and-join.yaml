title: Create a swarm and join two workers

task: |
  The hosts m1, w1 and w2 each run a daemon, and know nothing of each other. A
  swarm makes them one cluster: managers keep its state and decide where
  containers run, and workers run them. A host joins with a token, which also
  decides its role.

  1. Create a swarm with m1 as its manager.
  2. Join w1 and w2 to it as workers.
  3. List the nodes. Try that on a worker too: why is it refused?

  "shoal lab exec HOST COMMAND" runs a command on a host, and the hosts know each
  other by name.

  Commands: shoal swarm init, shoal swarm join-token, shoal swarm join,
            shoal node ls. Each has --help.
  Manual:   docs/manual/cluster.md, "Create the cluster"

lab:
  hosts:
    m1: {}
    w: { count: 2 }

form-swarm: false

checks:
  - goal: m1 is the manager of a swarm
    nodes:
      m1: { role: manager }
  - goal: w1 and w2 are its workers
    nodes:
      w1: { role: worker }
      w2: { role: worker }
    hint: A host that has created a swarm of its own has to leave it first. A manager can be demoted.

solution: |
  shoal lab exec m1 shoal swarm init
  TOKEN=$(shoal lab exec m1 shoal swarm join-token --quiet worker)
  shoal lab exec w1 shoal swarm join --token "$TOKEN" m1
  shoal lab exec w2 shoal swarm join --token "$TOKEN" m1
  shoal lab exec m1 shoal node ls
