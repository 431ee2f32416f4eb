#!/bin/sh
# Loads a dump from standard input into the primary, in one transaction: load.sh [DATABASE]
PGPASSWORD=$(cat /run/secrets/db_password) exec psql --host primary --quiet --single-transaction -v ON_ERROR_STOP=1 -f - "$@"
