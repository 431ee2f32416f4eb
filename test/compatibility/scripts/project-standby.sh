# A running project gets a size and a standby, and moves to the standby's node.
write_compose "db: {$SERVER, volumes: ['db:/db']}" 'volumes: {db: {}}'

status first 'deploy'
in_task db sh -c 'echo row >/db/rows'
status protect 'shoal protect --standby --size 256M'
text converted 'deploy && in_task db cat /db/rows'
wait_for 'volume_column standby_db Standby | grep behind'
TARGET=$([ "$(tasks_of standby_db)" = 'm1 Running' ] && echo w1 || echo m1)
text move 'shoal volume move standby_data.group $TARGET >&2 && in_task db cat /db/rows'
status stays-after-deploy 'deploy && [ "$(tasks_of standby_db)" = "$TARGET Running" ]'
text no-standby 'shoal protect --no-standby >&2 && deploy $YES && in_task db cat /db/rows'
