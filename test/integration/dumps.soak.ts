// NEW_POSTGRES=PREFIX npm run soak -- dumps: follows the recipe for a new major version of PostgreSQL, loads a dump into an
// empty MariaDB, compares the rows, and tries commands that fail. Needs Debian's postgresql, mariadb-server-core and
// mariadb-client, and a newer PostgreSQL with PREFIX/bin, PREFIX/lib and PREFIX/share, as conda-forge installs it.
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { mkdirSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { SHOAL } from '../../src/lab/index.js'
import { createFastRepository, useFastKey } from '../support/fast-restic-key.js'
import { requireProgram } from '../support/skip.js'
import { ComposeFolder } from './compose-kit.js'
import { postgresBin, postgresFiles, withLibraries } from './operations/image.js'
import { lab, swarm, tasks, webImage } from './support.js'

const NEW = process.env.NEW_POSTGRES
assert.ok(NEW, 'set NEW_POSTGRES to the directory of a newer PostgreSQL')
const GROUP = 'shop_data.group'
const ROWS = 50_000
const PG_DUMP = 'pg_dump -U "$DB_USER" --format=custom postgres'
const MARIADB_DUMP = `mariadb-dump --single-transaction --databases "\${DB_NAME}"`
const PREPARE = 'busybox --install -s /bin; mkdir -p /tmp /run/mysqld; chmod 1777 /tmp'
const POSTGRES = `${PREPARE}; echo postgres:x:999:999::/:/bin/sh >>/etc/passwd; chown 999 /data
as='/usr/bin/setpriv --reuid 999 --regid 999 --clear-groups'
[ -e /data/PG_VERSION ] || $as initdb -D /data -U postgres -A trust -E UTF8 --no-locale --no-sync
exec $as postgres -D /data -k /tmp`
const MARIADB = `${PREPARE}
[ -e /data/mysql ] || mariadb-install-db --force --datadir=/data --skip-name-resolve --skip-test-db --auth-root-authentication-method=normal
exec mariadbd --datadir=/data --user=root --skip-networking`

requireProgram('restic')
const hosts = await lab('dump', '10.115.0', 1, 0)
const m1 = hosts.host('m1')
const folder = new ComposeFolder(m1, { DOCKER_CONFIG: '/nonexistent', COMPOSE_PROJECT_NAME: 'shop' })

/** Runs a command line as a user would, and prints it with its output. */
async function sh(line: string, status = 0): Promise<string> {
  const result = await folder.startWith('bash', ['-o', 'pipefail', '-c', `shoal() { ${SHOAL} "$@"; }; ${line}`]).end
  const output = (result.stdout + result.stderr).trim()
  console.log(`$ ${line}\n${output}`)
  assert.equal(result.status, status)
  return output
}

async function buildImage(): Promise<string> {
  const clients = ['pg_dump', 'pg_restore', 'pg_isready']
  const mariadb = ['mariadb', 'mariadb-dump', 'my_print_defaults'].map((name) => `/usr/bin/${name}`)
  const programs = [
    ...clients.map((name) => join(postgresBin(), name)),
    ...[...clients, 'postgres', 'initdb', 'psql'].map((name) => join(NEW!, 'bin', name)),
    ...[...mariadb, '/usr/sbin/mariadbd', '/usr/bin/setpriv'],
  ]
  const shared = readdirSync(join(NEW!, 'share')).filter((name) => !['doc', 'man', 'locale', 'terminfo'].includes(name))
  const files = [
    ...[...postgresFiles(), ...withLibraries(programs), '/usr/bin/mariadb-install-db', '/usr/share/mysql'],
    ...['plpgsql.so', 'dict_snowball.so'].map((name) => join(NEW!, 'lib', name)),
    ...shared.map((name) => join(NEW!, 'share', name)),
  ].map((path) => join(path).slice(1))
  mkdirSync(join(folder.path, 'image'))
  const archive = join(folder.path, 'image/programs.tar')
  execFileSync('tar', ['--create', '--dereference', '--file', archive, '-C', '/', ...new Set(files)])
  folder.write('image/Dockerfile', `FROM ${await webImage(hosts, m1)}\nADD programs.tar /\n`)
  await folder.shoal('build', '--quiet', '--tag', 'databases:1', 'image')
  return 'databases:1'
}

/** With the usual keys, most of the time would go into opening the repositories. */
async function addTarget(): Promise<void> {
  const dir = join(folder.path, 'backups')
  const keyFile = `${folder.path}.key`
  await folder.shoal('backup', 'target', 'add', 'main', dir, '--output', keyFile)
  const key = readFileSync(keyFile, 'utf8').trim()
  rmSync(keyFile)
  const password = (name: string): string => createHash('sha256').update(`${name}:${key}`).digest('hex')
  await useFastKey(join(dir, 'swarm'), password('swarm'))
  for (const name of ['images', `volumes/${GROUP}`]) await createFastRepository(join(dir, name), password(name))
}

/** A version of the project has the programs of one PostgreSQL, and its own volume and directory for the data. */
function writeProject(image: string, bin: string, suffix: string): void {
  const server = (script: string, volume: string, test: string) => ({
    image,
    pull_policy: 'never',
    command: ['sh', '-ec', script.replaceAll('$', () => '$$')],
    volumes: [`${volume}${suffix}:/data`],
    healthcheck: { test, interval: '10s', start_period: '2m', start_interval: '1s' },
  })
  const services = {
    db: {
      ...server(POSTGRES, 'db', 'pg_isready -U postgres'),
      environment: { PATH: `${bin}:/bin`, PGHOST: '/tmp', DB_USER: 'postgres' },
      stop_signal: 'SIGINT',
    },
    maria: {
      ...server(MARIADB, './maria', 'mariadb -e "select 1"'),
      environment: { PATH: '/usr/bin:/usr/sbin:/bin', DB_NAME: 'shop' },
    },
    web: { image, pull_policy: 'never', stop_signal: 'SIGKILL', depends_on: ['db'] },
  }
  folder.write('compose.yaml', JSON.stringify({ services, volumes: { [`db${suffix}`]: {} } }))
}

const psql = (sql: string) => folder.shoal('exec', 'shop_db.1', 'psql', '-U', 'postgres', '-Atc', sql)
const mariadb = (sql: string) => folder.shoal('exec', 'shop_maria.1', 'mariadb', '-Ne', sql)
const checksums = async (): Promise<string[]> => [
  await psql("select count(*), md5(string_agg(t::text, ',' order by id)) from t"),
  await mariadb(
    'select count(*), md5(group_concat(md5(concat(id, name, hex(b))) order by id)), sum(crc32(b)) from shop.t',
  ),
]
const taskIds = async (): Promise<string[]> =>
  (await Promise.all(['shop_db', 'shop_maria'].map((name) => tasks(m1, name)))).flat().map(({ ID }) => ID)

async function upgrade(image: string): Promise<void> {
  await psql(
    `create table t as select i id, 'é''"' || md5(i::text) as name, sha256(i::text::bytea) b from generate_series(1, ${ROWS}) i`,
  )
  await mariadb(
    `create database shop; use shop; create table t as select seq id, concat('é''"', md5(seq)) name, unhex(sha1(seq)) b from seq_1_to_${ROWS}`,
  )
  const [before, version, ids] = [await checksums(), await psql('show server_version_num'), await taskIds()]
  await sh(`shoal protect --dump 'db=${PG_DUMP}' --dump 'maria=${MARIADB_DUMP}' && shoal deploy`)
  assert.deepEqual(await taskIds(), ids, 'a dump restarts no task')

  await sh('shoal service stop shop_web && shoal backup run --stack shop')
  writeProject(image, join(NEW!, 'bin'), '2')
  await sh('shoal deploy')
  assert.deepEqual([await psql("select to_regclass('t')"), await mariadb("show databases like 'shop'")], ['', ''])
  assert.ok(!(await tasks(m1, 'shop_web')).some((task) => task.Status.State === 'running'), 'the writer stays stopped')
  await sh(
    'shoal backup dump shop_db | shoal exec -i shop_db.1 pg_restore -U postgres -d postgres --single-transaction',
  )
  await sh('shoal backup dump shop_maria | shoal exec -i shop_maria.1 mariadb')
  await sh('shoal service start shop_web')
  const newVersion = await psql('show server_version_num')
  assert.ok(Number(newVersion) - Number(version) > 9000)
  assert.deepEqual(await checksums(), before)
  console.log(`PostgreSQL ${version} to ${newVersion}, and MariaDB, have the same rows: ${before.join('; ')}`)
  await sh(`shoal backup verify ${GROUP}`)
}

async function fail(): Promise<void> {
  const backUpWith = async (db: string, maria: string, status: number): Promise<string> => {
    await folder.shoal('service', 'update', '-d', '--label-add', `shoal.dump=${db}`, 'shop_db')
    await folder.shoal('service', 'update', '-d', '--label-add', `shoal.dump=${maria}`, 'shop_maria')
    return sh(`shoal backup run ${GROUP}`, status)
  }
  assert.match(
    await backUpWith('pg_dump -U nobody | cat', 'true', 1),
    /shop_db has failed.*nobody.*shop_maria has failed.*wrote nothing/,
  )
  assert.match(await sh('shoal backup dump shop_db | wc -c'), /WARNING: the later backup/)
  const truncated = await backUpWith(
    'pg_dump -U postgres --schema-only',
    `${MARIADB_DUMP} >/tmp/a; head -c 3000000 /tmp/a`,
    1,
  )
  assert.match(truncated, /shop_db has shrunk.*shop_maria has failed.*truncated/)
  assert.match(await sh('shoal backup dump shop_db | wc -c', 1), /much smaller/)
  await sh(`shoal backup ls ${GROUP}`)
  assert.match(await sh('shoal status || true'), /dump of shop_db has shrunk/)
  await backUpWith(PG_DUMP, MARIADB_DUMP, 0)
  assert.doesNotMatch(await sh('shoal status || true'), /dump of/)
}

try {
  await swarm(hosts)
  const image = await buildImage()
  writeProject(image, postgresBin(), '')
  await addTarget()
  // No scheduled backup may be due meanwhile.
  await folder.shoal('protect', '--backup', `0 ${(new Date().getUTCHours() + 12) % 24} * * *`)
  await sh('shoal deploy')
  await upgrade(image)
  await fail()
} finally {
  await hosts.down()
  folder.remove()
}
