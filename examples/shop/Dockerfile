# The shop's images, one target each, from Debian 12's packages.
ARG BASE_IMAGE=debian:12-slim

FROM ${BASE_IMAGE} AS base
COPY --chmod=755 <<'END' /usr/local/sbin/install-packages
#!/bin/sh
set -e
apt-get update
DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends "$@"
rm -rf /var/lib/apt/lists/* /var/cache/apt/archives/*.deb
END

FROM base AS db
COPY <<END /etc/postgresql-common/createcluster.d/none.conf
create_main_cluster = false
END
RUN install-packages postgresql-15
ENV PATH=/usr/lib/postgresql/15/bin:$PATH PGDATA=/var/lib/postgresql/data LANG=C.UTF-8
RUN install -d -o postgres -g postgres -m 700 "$PGDATA"
COPY --chmod=755 db/entrypoint.sh /usr/local/bin/
USER postgres
# PostgreSQL's fast shutdown: it does not wait for clients to disconnect.
STOPSIGNAL SIGINT
HEALTHCHECK --interval=5s --timeout=10s --start-period=2m CMD ["pg_isready", "--host", "127.0.0.1"]
CMD ["entrypoint.sh"]

FROM base AS cache
RUN install-packages redis-server
USER redis
HEALTHCHECK --interval=5s --timeout=10s --start-period=1m CMD redis-cli ping | grep -q PONG
CMD ["redis-server", "--protected-mode", "no", "--save", ""]

FROM base AS app
RUN install-packages nodejs node-pg node-redis curl
COPY app/server.cjs /app/
ARG VERSION=1
ENV VERSION=$VERSION NODE_PATH=/usr/share/nodejs
USER nobody
HEALTHCHECK --interval=5s --timeout=10s --start-period=90s CMD ["curl", "-fsS", "http://127.0.0.1:3000/health"]
CMD ["node", "/app/server.cjs"]

FROM base AS web
RUN install-packages nginx-light curl \
    && ln -sf /dev/stdout /var/log/nginx/access.log && ln -sf /dev/stderr /var/log/nginx/error.log
# nginx's graceful shutdown: it finishes open requests.
STOPSIGNAL SIGQUIT
HEALTHCHECK --interval=5s --timeout=10s --start-period=1m CMD ["curl", "-fsS", "http://127.0.0.1/health"]
CMD ["nginx", "-g", "daemon off;"]

FROM base AS etcd
RUN install-packages etcd-server etcd-client
COPY --chmod=755 etcd/entrypoint.sh /usr/local/bin/
USER etcd
CMD ["entrypoint.sh"]

FROM base AS prometheus
RUN install-packages prometheus
CMD ["prometheus", "--config.file=/etc/prometheus/prometheus.yml", "--storage.tsdb.path=/var/lib/prometheus/metrics2"]
