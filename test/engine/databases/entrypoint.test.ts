import test from 'ava'
import { intBetween, seededRng } from '../../../src/common/index.js'
import { expectedServers } from '../../../src/engine/databases/entrypoint.js'
import { parseScript } from '../../../src/engine/databases/shell-script.js'
import { testSeed } from '../../support/seed.js'

/** These have the structure of the well-known images' entrypoints. */
const FILES: Record<string, string> = {
  '/bin/psql': '',
  '/bin/pg_dump': '',
  '/bin/pg_basebackup': '',
  '/bin/redis-cli': '',
  '/bin/bash': '',
  '/bin/pg-entry': `#!/usr/bin/env bash
set -Eeo pipefail
usage() {
  cat >&2 <<-'END'
	Don't (ever) run
	postgres -D /wrong
	END
}
temporary_server() {
  if [ "$1" = 'postgres' ]; then shift; fi
  set -- "$@" -c listen_addresses=''
  local flags=( -w "$(printf '%q ' "$@")" )
  pg_ctl -D "$PGDATA" "\${flags[@]}" start
}
main() {
  case "$1" in -V|--version) ;; *) echo "it's $1" ;; esac
  if [ "\${1:0:1}" = '-' ]; then set -- postgres "$@"; fi
  if [ "$1" = postgres ]; then
    [ "$(id -u)" = 0 ] && exec gosu postgres "$BASH_SOURCE" "$@"
    temporary_server "$@"
  fi
  exec "$@"
}
main "$@"`,
  '/bin/redis-entry': `#!/bin/sh
if [ "\${1#-}" != "$1" ] || [ "\${1%.conf}" != "$1" ]; then
  set -- redis-server "$@"
fi
if [ "$(id -u)" = 0 ]; then
  find . \\! -user redis -exec chown redis '{}' +
  exec setpriv --reuid redis --regid redis --clear-groups "$0" "$@"
fi
exec "$@" $EXTRA_FLAGS`,
  '/bin/start':
    '#!/bin/sh\nif [ ! -s "$PGDATA/PG_VERSION" ]; then\n initdb || exit 1\nfi\nexec postgres -c a=\'*\' "$@"\n',
  '/bin/by-role': '#!/bin/sh\nif [ "$ROLE" = backup ]; then exec pg_dump; fi\nexec postgres',
  '/bin/by-verb': '#!/bin/sh\ncase $1 in\n serve) postgres ;;\n dump) pg_dump ;;\nesac',
  '/bin/sourcing': '#!/bin/sh\n. /etc/vars\nexec pg-entry postgres',
  '/bin/loop': '#!/bin/sh\nloop\nsh /bin/loop\n. /bin/loop',
  '/bin/growing': `#!/bin/sh\nA=a\n${'A=$A$A; set -- "$@" "$@" $A\n'.repeat(60)}`,
  '/etc/vars': `export PGDATA="\${BASE:-/srv}/$HOSTNAME"`,
  '/etc/redis.conf': '# dir /wrong\r\ninclude /etc/more.conf\r\nsave ""\r\ndir "/srv/my data"\r\n',
  '/etc/more.conf': 'APPENDONLY yes',
}
const PG = 'PostgreSQL /pg .'
const BITNAMI = '/opt/bitnami/scripts/postgresql'
const AOF = 'appendonlydir/appendonly.aof'

const CASES: readonly (readonly [string | string[], ...string[]])[] = [
  ['postgres', PG],
  ['pg-entry postgres', PG],
  ['pg-entry -c fsync=on', PG],
  ['pg-entry postgres -D /other', 'PostgreSQL /other .'],
  ['pg-entry -c data_directory=sub', 'PostgreSQL /data/sub .'],
  ['pg-entry postgres --version'],
  ['pg-entry psql -U postgres'],
  ['pg-entry pg_dump postgres'],
  ['pg-entry pg_basebackup -D /pg'],
  ['pg-entry bash'],
  [['pg-entry', 'bash', '-c', 'while :; do pg_dump postgres; done']],
  ['start', PG],
  ['tini -g -- gosu postgres env PGDATA=/b start', 'PostgreSQL /b .'],
  ['gosu postgres psql'],
  ['pg_ctl status'],
  [['su', 'postgres', '-c', 'pg_ctl -D /x start && sleep 9'], 'PostgreSQL /x .'],
  [['sh', '-ec', 'echo postgres; chown postgres /pg && exec pg-entry postgres > /log 2>&1'], PG],
  [['sh', '-c', 'postgres -D /pg/$(hostname)'], 'PostgreSQL ? .'],
  ['sourcing', 'PostgreSQL /srv/h1 .'],
  ['by-role', `maybe ${PG}`],
  ['by-verb dump', `maybe ${PG}`],
  [['sh', '-c', 'program=$(command -v postgres); exec "$program"'], PG],
  [['sh', '-c', 'exec_as_user db "`which postgres`"'], PG],
  [['sh', '-c', `postgres -D "\${DIR:-\${PGDATA}/sub}"`], 'PostgreSQL /pg/sub .'],
  [`${BITNAMI}/entrypoint.sh ${BITNAMI}/run.sh`, 'PostgreSQL /bitnami/postgresql/data .'],
  [`env POSTGRESQL_VOLUME_DIR=/v ${BITNAMI}/run.sh`, 'PostgreSQL /v/data .'],
  [`env POSTGRESQL_DATA_DIR=/d ${BITNAMI}/run.sh`, 'PostgreSQL /d .'],
  [`${BITNAMI}/entrypoint.sh psql`],
  ['loop'],
  ['growing'],
  ['redis-entry redis-server', 'Redis /data dump.rdb'],
  ['redis-entry --appendonly yes --dir sub', `Redis /data/sub dump.rdb,${AOF}`],
  ['redis-entry /etc/redis.conf', `Redis /srv/my data ${AOF}`],
  ['redis-entry redis-cli save'],
  ['valkey-server --dbfilename b.rdb', 'Redis /data b.rdb'],
  [['redis-server', '--save', '', '--appendonly', 'no'], 'Redis /data '],
  [['redis-server', '--save ""'], 'Redis /data '],
  ['redis-server /etc/redis.conf --sentinel', 'Redis /data '],
  [['bash', '-o', 'pipefail', '-c', 'cd /r; redis-server --requirepass "$(cat /pw)" --save \'\''], 'Redis /r '],
  [['sh', '-c', 'sed -i s/a/b/ /etc/redis.conf; redis-server /etc/redis.conf'], 'Redis ? ?'],
]

for (const [command, ...expected] of CASES)
  test(`the servers of ${JSON.stringify(command)}`, async (t) => {
    const { servers } = await expectedServers({
      argv: typeof command === 'string' ? command.split(' ') : command,
      env: ['PATH=/usr/bin:/bin', 'PGDATA=/pg', 'HOSTNAME=h1'],
      cwd: '/data',
      hasRun: false,
      read: async (path) => FILES[path] ?? null,
    })
    const found = servers.map(
      (s) => `${s.isCertain ? '' : 'maybe '}${s.kind} ${s.directory.replace('\0', '?')} ${s.files?.join() ?? '?'}`,
    )
    t.deepEqual(found, expected)
  })

test('any text is parsed to its end', (t) => {
  const rng = seededRng(testSeed())
  const alphabet = [...'\'"`\\$(){}<>&|;#\n -=a', 'if ', 'fi', '<<']
  for (let i = 0; i < 2000; i++) {
    const text = Array.from({ length: 30 }, () => alphabet[intBetween(rng, 0, alphabet.length - 1)]).join('')
    t.true(parseScript(text).every(({ words }) => words.every((word) => word !== '' && text.includes(word))))
  }
})
