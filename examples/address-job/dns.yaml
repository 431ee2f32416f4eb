# Keeps the gateways' addresses in DNS: see docs/reference/address-jobs.md.
services:
  dns:
    image: ${REGISTRY:+$REGISTRY/}address-dns
    build:
      context: .
      target: dns
      args: { BASE_IMAGE: '${BASE_IMAGE:-debian:12-slim}' }
    environment:
      DNS_SERVER: ${DNS_SERVER:?the primary name server of the zone}
      DNS_PORT: ${DNS_PORT:-53}
      DNS_ZONE: ${DNS_ZONE:?the zone, such as example.com}
      DNS_NAMES: ${DNS_NAMES:?the full names, separated by spaces}
    secrets: [tsig_key]
    # A run with newer addresses waits until this one has stopped.
    stop_grace_period: 1s
    deploy:
      mode: replicated-job
      labels:
        shoal.address-job.ttl: ${TTL:-30s}

secrets:
  tsig_key: { external: true }
