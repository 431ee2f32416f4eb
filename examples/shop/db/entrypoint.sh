#!/bin/sh
# Creates the database in an empty data directory, then runs the server.
set -eu
if [ ! -s "$PGDATA/PG_VERSION" ]; then
  initdb --pwfile=/run/secrets/db_password --auth-host=scram-sha-256 --data-checksums
  echo 'host all all all scram-sha-256' >>"$PGDATA/pg_hba.conf"
fi
exec postgres -c listen_addresses='*'
