title: Connect two services with an overlay network

task: |
  The service client runs on m1, and web on w1. They cannot reach each other:
    shoal exec client.1 timeout 3 wget -q -O - http://web/
  An overlay network connects containers on different hosts without publishing a
  port. Its DNS knows the names of its services, so no address has to be written
  into a configuration.

  1. Create an overlay network named back.
  2. Attach both services to it, so that the command above prints the page.
  3. In client, look up the names web and tasks.web with nslookup. Why does one
     have a single address, and the other two?

  Commands: shoal network create, shoal service update, shoal exec
  Manual:   docs/manual/networks.md, "Across the cluster"

lab:
  hosts:
    m1: {}
    w1: {}

setup: |
  shoal service create --detach --name web --replicas 2 --constraint node.hostname==w1 --update-monitor 1s localhost/web
  shoal service create --quiet --name client --constraint node.hostname==m1 --update-monitor 1s localhost/web sleep 1000000

checks:
  - goal: There is an overlay network named back
    networks:
      back: { inspect: { Driver: overlay } }
  - goal: client and web are attached to it
    services:
      client: { networks: [back] }
      web: { networks: [back], replicas: 1+ }
  - goal: client gets the page from http://web/
    exec:
      client: timeout 3 wget -q -O /dev/null http://web/

solution: |
  shoal network create --driver overlay back
  shoal service update --network-add back web
  shoal service update --network-add back client
  shoal exec client.1 timeout 3 wget -q -O - http://web/
