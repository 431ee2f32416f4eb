# One image for both services of the soak: the machine's PostgreSQL and Node.js, and the web application.
ARG BASE_IMAGE
FROM ${BASE_IMAGE}
ADD programs.tar /
RUN echo 'nobody:x:65534:65534::/:/bin/sh' >>/etc/passwd && mkdir /data && chown 65534 /data
COPY --chmod=755 database server.cjs /bin/
ARG PROGRAM_DIRS
ENV PATH=${PROGRAM_DIRS}:/bin TZ=UTC PGUSER=postgres
USER 65534:65534
