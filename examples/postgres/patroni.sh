#!/bin/sh
# Starts one member, which is named after its host name.
set -eu
name=$(hostname) password=$(cat /run/secrets/db_password)
export PATRONI_NAME="$name" PATRONI_POSTGRESQL_CONNECT_ADDRESS="$name:5432"
# Not the name: other members would cache its address for ten minutes, and each task has another.
export PATRONI_RESTAPI_CONNECT_ADDRESS="$(hostname -i | cut -d' ' -f1):8008"
export PATRONI_SUPERUSER_USERNAME=postgres PATRONI_SUPERUSER_PASSWORD="$password"
export PATRONI_REPLICATION_USERNAME=replicator PATRONI_REPLICATION_PASSWORD="$password"
# After a power failure, its process id may belong to another process of the new container.
rm -f /data/pg/postmaster.pid
exec patroni /etc/patroni.yaml
