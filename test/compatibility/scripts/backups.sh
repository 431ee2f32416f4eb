cat >stack.yaml <<END
services: {db: {$IDLE, volumes: ['db:/data'], deploy: {$MONITOR, placement: {constraints: [node.hostname==w1]}}}}
volumes: {db: {labels: {shoal.backup: '0 3 29 2 *', shoal.backup.keep: daily=7}}}
END
note() { shoal exec ledger_db.1 cat /data/note; }

status target-add 'shoal backup target add main $PWD/target >key'
# From 0.10.0 on, the key is only saved.
[ -s key ] || cp "${DOCKER_CONFIG:-$HOME/.docker}/shoal/backup-keys/main.key" key
text target-ls 'shoal backup target ls --format "{{.Name}} {{.Location}}"'
shoal stack deploy -q -c stack.yaml ledger
shoal exec ledger_db.1 sh -c 'echo saved >/data/note'
status run 'shoal backup run ledger_db'
table ls 'shoal backup ls ledger_db'
fields ls-fields 'shoal backup ls --format json ledger_db'
table runs 'shoal backup runs ledger_db | sed -n 1p'
shoal exec ledger_db.1 sh -c 'echo later >/data/note'
status restore-too-early 'shoal volume restore --force --at 2001-01-01 ledger_db'
text unchanged 'note'
status restore 'shoal volume restore --force ledger_db'
wait_for note
text restored 'note'
wait_for 'volume_column ledger_db Status | grep retired'
json copies 'copies_of ledger_db'
status restore-as 'shoal volume restore --as copy-of-ledger ledger_db'
text copy 'on_w1 shoal run --rm -v copy-of-ledger:/data $IMAGE cat /data/note'
status restore-as-existing 'shoal volume restore --as copy-of-ledger ledger_db'
status verify 'shoal backup verify ledger_db'
text restic 'export RESTIC_REPOSITORY=target/volumes/ledger_db RESTIC_PASSWORD=$(printf %s "volumes/ledger_db:$(cat key)" | sha256sum | cut -c1-64)
  restic restore -q latest --tag complete --target restored >&2 && cat restored/_data/note'
status run-unknown 'shoal backup run missing'
shoal stack rm ledger
