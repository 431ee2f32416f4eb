import test from 'ava'
import { type StoreContainer, storeSettings } from '../../src/common/rules/store-settings.js'
import { delayedWrites } from '../../src/common/rules/unprotected-writes.js'

type Case = [image: string, words: string | string[], expected: string, more?: Partial<StoreContainer>]

const files = (texts: Record<string, string>): Partial<StoreContainer> => ({ read: (path) => texts[path] ?? null })
const ALWAYS = '--appendonly yes --appendfsync always'

/** Each store as its persistence, and as its delay in seconds if its files can lack a write. */
function cases(title: string, table: readonly Case[]): void {
  test(title, (t) => {
    for (const [image, command, expected, more] of table) {
      const words = Array.isArray(command) ? command : command.split(' ').filter(Boolean)
      const found = storeSettings({ image, words, env: [], ...more }).map((settings) => {
        const delay = delayedWrites(settings)?.maxDelayMs
        return settings.persistence + (delay === undefined ? '' : ` ${delay === null ? 'unbounded' : delay / 1000}`)
      })
      t.is(found.join(), expected, `${image} ${words.join(' ')} ${more?.env ?? ''}`)
    }
  })
}

cases('Redis and Valkey by their command', [
  ['redis:7', '', 'redis-save-points 3660'],
  ['own', 'redis-server --protected-mode no', 'redis-save-points 3660'],
  [
    'example.com/valkey/valkey@sha256:1',
    'valkey-server --appendonly no --save 60 1 --save 10 5',
    'redis-save-points 120',
  ],
  ['redis', ['--save', '300 100'], 'redis-save-points unbounded'],
  ['redis', '--appendonly yes', 'redis-everysec 5'],
  ['redis', ALWAYS, 'redis-append-only'],
  ['redis', ['redis-server', '--appendonly YES', '--appendfsync no'], 'redis-append-only'],
  ['redis', `${ALWAYS} --appendonly no`, 'redis-save-points 3660'],
  [
    'redis',
    ['sh', '-c', `sleep 1 && exec redis-server --requirepass "$P" \\\n $FLAGS`],
    'redis-append-only',
    { env: [`FLAGS=${ALWAYS}`] },
  ],
  ['redis', 'sh /start.sh', 'redis-unknown unbounded'],
  ['redis', 'sh /start.sh', 'none', { servers: [] }],
  ['redis', 'docker-entrypoint.sh redis-cli monitor', ''],
  ['redis-commander', '', ''],
])

cases('a cache promises nothing', [
  ['redis', ['redis-server', '--save', ''], 'redis-cache'],
  ['redis', ['sh', '-c', 'redis-server --save "" --appendonly no'], 'redis-cache'],
  ['redis', '--maxmemory 1g --maxmemory-policy allkeys-lru', 'redis-cache'],
  ['redis', '--maxmemory-policy volatile-lru', 'redis-save-points 3660'],
  ['redis', '--replicaof primary 6379', 'redis-cache'],
  ['redis', ['--save', '', '--appendonly', 'yes'], 'redis-everysec 5'],
  ['memcached', '', ''],
])

cases('Redis and Valkey by their configuration files', [
  ['redis', '/r.conf', 'redis-unknown unbounded'],
  ['redis', '/r.conf --appendonly yes', 'redis-unknown unbounded'],
  ['redis', `/r.conf ${ALWAYS}`, 'redis-append-only'],
  ['redis', '/r.conf --appendonly no', 'redis-save-points unbounded'],
  ['redis', '/r.conf', 'redis-save-points 960', files({ '/r.conf': '# appendonly yes\nsave 900 1\nsave 300 10\n' })],
  [
    'redis',
    '/r.conf',
    'redis-append-only',
    files({ '/r.conf': 'appendonly "yes"\r\ninclude /s\r\n', '/s': 'appendfsync always' }),
  ],
  [
    'redis',
    '/r.conf --appendfsync everysec',
    'redis-everysec 5',
    files({ '/r.conf': 'appendonly yes\nappendfsync always' }),
  ],
  ['redis', '/r.conf', 'redis-unknown unbounded', files({ '/r.conf': 'include /r.conf' })],
])

cases('Redis and Valkey by the variables that their images read', [
  ['redis', '', 'redis-save-points 3660', { env: [`REDIS_ARGS=${ALWAYS}`] }],
  ['redis/redis-stack-server', '', 'redis-append-only', { env: [`REDIS_ARGS=${ALWAYS}`] }],
  ['valkey/valkey', '', 'redis-append-only', { env: [`VALKEY_EXTRA_FLAGS=${ALWAYS}`] }],
  ['bitnami/redis', '', 'redis-everysec 5'],
  ['bitnami/redis', '', 'redis-append-only', { env: ['REDIS_EXTRA_FLAGS=--appendfsync always'] }],
  ['bitnami/redis', '/opt/bitnami/scripts/redis/run.sh --appendfsync no', 'redis-append-only'],
  ['bitnami/valkey', '', 'redis-save-points 960', { env: ['VALKEY_AOF_ENABLED=no', 'VALKEY_RDB_POLICY=900#1 60#5'] }],
])

const postgres = (texts: Record<string, string>, args: string[] = []): Partial<StoreContainer> => ({
  servers: [{ kind: 'PostgreSQL', args, directory: '/d' }],
  ...files(texts),
})
const [OFF, ASYNCHRONOUS] = ['synchronous_commit = off', 'postgres-asynchronous 30']

cases('synchronous_commit=off and its relatives', [
  ['postgres:17', 'postgres -c synchronous_commit=off', ASYNCHRONOUS],
  ['postgres:17', '--synchronous-commit=0', ASYNCHRONOUS],
  ['postgres:17', 'postgres -c synchronous_commit=local -c fsync=off', 'write-ahead'],
  ['app', 'serve', ASYNCHRONOUS, { env: ['PGOPTIONS=-c synchronous_commit=off'] }],
  ['app', 'serve', ASYNCHRONOUS, { env: ['URL=postgres://db/app?options=-c%20synchronous_commit%3Doff'] }],
  ['app', 'psql -U postgres', ''],
  ['own', '', 'write-ahead', postgres({ '/d/postgresql.conf': `#${OFF}\nfsync = on # ${OFF}` })],
  ['own', '', ASYNCHRONOUS, postgres({ '/d/postgresql.auto.conf': "synchronous_commit = 'off'" })],
  [
    'own',
    '',
    ASYNCHRONOUS,
    postgres({ '/d/postgresql.conf': "include_dir 'c'", '/d/c/': 'a.conf', '/d/c/a.conf': OFF }),
  ],
  ['own', '', ASYNCHRONOUS, postgres({ '/d/postmaster.opts': 'postgres "-c" "config_file=/p"', '/p': OFF })],
  ['own', '', 'write-ahead', postgres({ '/d/postgresql.conf': OFF }, ['-c', 'synchronous_commit=on'])],
  ['mariadb', '--innodb-flush-log-at-trx-commit=0', 'innodb-delayed 2'],
  ['mysql', '--innodb-flush-log-at-trx-commit=2', 'write-ahead'],
  [
    'mysql',
    'docker-entrypoint.sh mysqld',
    'innodb-delayed 20',
    files({
      '/etc/my.cnf': '!includedir /c/',
      '/c/': 'a.cnf',
      '/c/a.cnf': 'innodb_flush_log_at_trx_commit = 0\ninnodb_flush_log_at_timeout=10',
    }),
  ],
  ['mongo', '', 'mongodb-standalone 1'],
  ['mongo', '--replSet rs0', 'write-ahead'],
])
