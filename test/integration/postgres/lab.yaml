# What the soak adds to examples/postgres: a port for its client, and a variable that replaces all members.
services:
  etcd:
    environment: { RELEASE: '${RELEASE}' }
  pg:
    environment: { RELEASE: '${RELEASE}' }
  primary:
    ports: ['5432:5432']
