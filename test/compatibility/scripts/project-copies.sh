# The manual's staging copy, and its recipe for a lost row.
skip_without_flag deploy --copy-of
write_compose "db: {$SERVER, environment: ['V=\${V:-1}'], volumes: ['db:/db']}" 'volumes: {db: {}}'
in_copy() { shoal exec staging_db.1 "$@"; }

status first 'shoal protect --size 256M --backup "0 3 29 2 *" && deploy'
in_task db sh -c 'echo lost row >/db/rows'
status backup 'shoal backup run --stack copies'
in_task db sh -c 'echo later row >/db/rows'
text copy 'deploy -p staging --copy-of copies && in_copy cat /db/rows'
text update-copy 'V=2 deploy -p staging && version_in staging_db.1 && version_of db'
status swapped 'deploy --copy-of staging'
status restore 'shoal volume restore --force --from $(shoal backup ls -q copies_data.group) --into staging_data.group copies_data.group'
wait_for 'in_copy true'
text rows 'in_copy cat /db/rows && in_task db cat /db/rows'
text remove-copy 'shoal stack rm --volumes staging >&2 && in_task db cat /db/rows'
