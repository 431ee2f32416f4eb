# A web server that writes each row to all of $STORES. A store is a script with the verbs init, serve, write, list and check.
ARG BASE_IMAGE
FROM ${BASE_IMAGE}
ADD databases.tar /
RUN echo 'nobody:x:65534:65534::/:/bin/sh' >>/etc/passwd && mkdir /data && chown 65534 /data
COPY --chmod=755 cgi-bin /var/www/cgi-bin
COPY --chmod=755 stores /stores
COPY --chmod=755 serve /bin/
ARG POSTGRES_BIN=/bin
ENV PATH=${POSTGRES_BIN}:/bin:/usr/bin:/usr/sbin TZ=UTC
USER 65534:65534
CMD ["serve"]
