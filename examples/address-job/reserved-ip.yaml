# Keeps a reserved IP address of DigitalOcean on a gateway that serves: see docs/reference/address-jobs.md.
services:
  reserved-ip:
    image: ${REGISTRY:+$REGISTRY/}address-reserved-ip
    build:
      context: .
      target: reserved-ip
      args: { BASE_IMAGE: '${BASE_IMAGE:-debian:12-slim}' }
    environment:
      RESERVED_IP: ${RESERVED_IP:?the reserved IPv4 address}
      API_URL: ${DIGITALOCEAN_API_URL:-https://api.digitalocean.com}
    secrets: [digitalocean_token]
    # A run with newer addresses waits until this one has stopped.
    stop_grace_period: 1s
    deploy:
      mode: replicated-job
      labels:
        shoal.address-job.ttl: 0s

secrets:
  digitalocean_token: { external: true }
