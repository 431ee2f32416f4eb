#!/bin/sh
# A member is ready if it is the primary, or streams from it.
query="select not pg_is_in_recovery() or exists (select from pg_stat_wal_receiver where status = 'streaming')"
[ "$(psql -Atc "$query")" = t ] || { echo 'neither the primary nor a streaming replica'; exit 1; }
