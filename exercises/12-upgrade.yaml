title: Upgrade the daemons while the containers keep running

task: |
  The swarm of m1 and w1 runs the service web, and a new version of Shoal is due.
  Containers outlive their daemon, so an upgrade needs no downtime. Nodes are
  upgraded one at a time, managers first, so that no worker is newer than they are.

  The new daemon is the installed one under a higher version number:
    $NEXT_ENGINE

  1. Note the nodes' versions, and the IDs of web's tasks.
  2. Restart the daemon of each host with the new version, in the right order.
     Do not reboot or drain a host: no task of web may be replaced.
  3. Compare the versions and the IDs.

  On real hosts, "shoal swarm upgrade" takes these steps with a package.

  Commands: shoal node ls, shoal service ps, shoal timeline,
            shoal lab restart --help
  Manual:   docs/manual/maintenance.md, "Upgrade a cluster"

lab:
  hosts:
    m1: {}
    w1: {}

setup: |
  shoal service create --quiet --name web --replicas 2 --update-monitor 1s localhost/web

checks:
  - goal: The manager was upgraded first, and then the worker
    timeline:
      - { subject: m1, message: '-lab, after', missing: m1 was not upgraded yet }
      - { subject: w1, message: '-lab, after', missing: w1 was not upgraded after m1 }
    hint: If you have begun with w1, start the exercise again.
  - goal: Both nodes are ready, with the new version
    nodes:
      m1: { version: -lab }
      w1: { version: -lab }
  - goal: web still runs the same tasks
    services:
      web: { original-tasks: true, replicas: 2 }

solution: |
  shoal lab restart m1 --engine $NEXT_ENGINE
  shoal lab restart w1 --engine $NEXT_ENGINE
  shoal node ls
  shoal service ps web
