# The images of dns.yaml and reserved-ip.yaml, one target each, from Debian 12's packages.
ARG BASE_IMAGE=debian:12-slim

FROM ${BASE_IMAGE} AS base
COPY --chmod=755 <<'END' /usr/local/sbin/install-packages
#!/bin/sh
set -e
apt-get update
DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends "$@"
rm -rf /var/lib/apt/lists/* /var/cache/apt/archives/*.deb
END

FROM base AS dns
RUN install-packages knot-dnsutils
COPY --chmod=755 dns.sh /usr/local/bin/
USER nobody
CMD ["dns.sh"]

FROM base AS reserved-ip
RUN install-packages ca-certificates curl jq
COPY --chmod=755 reserved-ip.sh /usr/local/bin/
USER nobody
CMD ["reserved-ip.sh"]
