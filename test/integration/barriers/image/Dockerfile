# PostgreSQL, Redis and a Git server behind one web server, with their data in one volume.
ARG BASE_IMAGE
FROM ${BASE_IMAGE}
ADD programs.tar /
RUN echo 'nobody:x:65534:65534::/:/bin/sh' >>/etc/passwd && mkdir /data && chown 65534 /data
COPY --chmod=755 cgi-bin /app/cgi-bin
COPY --chmod=755 hooks /app/hooks
COPY --chmod=755 serve /bin/
ARG PROGRAM_PATH
ENV PATH=${PROGRAM_PATH}:/bin TZ=UTC PGDATA=/data/postgres PGHOST=/tmp PGUSER=postgres
USER 65534:65534
CMD ["serve"]
