# The tutorial's test of a restore, and the recovery of one file.
mkdir uploads
write_compose "web: {$SERVER, volumes: ['./uploads:/uploads']}, db: {$SERVER, volumes: ['db:/db']}" 'volumes: {db: {}}'
write() { in_task db sh -c "echo row $1 >/db/row" && in_task web sh -c "echo photo $1 >/uploads/photo"; }
state() { in_task db cat /db/row && in_task web cat /uploads/photo; }

status protect 'shoal protect --backup "0 3 29 2 *"'
status first 'deploy'
write saved
status backup 'shoal backup run --stack restores'
text backups 'shoal backup ls -q restores_data.group | wc -l'
write later
text one-file 'shoal backup cp --snapshot $(shoal backup ls -q restores_data.group) restores_db:row - | tar -xO'
status restore 'shoal volume restore --force restores_data.group'
wait_for state
text restored 'state'
text deploy-after-restore 'deploy && state'
