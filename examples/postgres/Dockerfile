# The images of stack.yaml, one target each, from Debian 12's packages.
ARG BASE_IMAGE=debian:12-slim

FROM ${BASE_IMAGE} AS base
COPY --chmod=755 <<'END' /usr/local/sbin/install-packages
#!/bin/sh
set -e
apt-get update
DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends "$@"
rm -rf /var/lib/apt/lists/* /var/cache/apt/archives/*.deb
END

FROM base AS etcd
RUN install-packages etcd-server etcd-client
COPY --chmod=755 etcd.sh /usr/local/bin/
USER etcd
CMD ["etcd.sh"]

FROM base AS pg
COPY <<END /etc/postgresql-common/createcluster.d/none.conf
create_main_cluster = false
END
RUN install-packages postgresql-15 patroni python3-etcd && install -d -o postgres -g postgres /data /run/postgresql
ENV PATH=/usr/lib/postgresql/15/bin:$PATH LANG=C.UTF-8 PATRONICTL_CONFIG_FILE=/etc/patroni.yaml
COPY --chmod=644 patroni.yaml /etc/
COPY --chmod=755 patroni.sh ready.sh load.sh /usr/local/bin/
USER postgres
CMD ["patroni.sh"]

FROM base AS primary
RUN install-packages haproxy
COPY --chmod=644 haproxy.cfg /etc/haproxy/
USER haproxy
CMD ["haproxy", "-W", "-db", "-f", "/etc/haproxy/haproxy.cfg"]
