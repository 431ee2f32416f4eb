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
# A new etcd cluster reports version 3.0 for a few seconds. Patroni would then keep using an API that does not exist.
version="import json, urllib.request as r; print(json.load(r.urlopen('http://etcd:2379/version', timeout=5))['etcdcluster'])"
until python3 -c "$version" 2>/dev/null | grep -q '^3\.[1-9]'; do
  echo 'waiting for etcd'
  sleep 2
done
exec patroni /etc/patroni.yaml
