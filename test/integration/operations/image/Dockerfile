# One image for all services of the operations soak: busybox, the machine's PostgreSQL, and the web application.
ARG BASE_IMAGE
FROM ${BASE_IMAGE}
ADD postgresql.tar /
RUN echo 'nobody:x:65534:65534::/:/bin/sh' >>/etc/passwd && mkdir /data && chown 65534 /data
COPY --chmod=755 cgi-bin /var/www/cgi-bin
COPY --chmod=755 database with-journal /bin/
ARG POSTGRES_BIN
ENV PATH=${POSTGRES_BIN}:/bin TZ=UTC PGHOST=db PGUSER=postgres PGCONNECT_TIMEOUT=4
ARG VERSION
RUN echo "$VERSION" >/version
USER 65534:65534
