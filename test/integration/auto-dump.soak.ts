// npm run soak -- auto-dump: runs the command of `shoal.dump=auto` against real databases on Unix sockets, and loads each
// dump into an empty server as docs/reference/dumps.md says. It also prints what restic stores after one row has changed.
// Needs root, restic, and Debian's postgresql, mariadb-server-core and mariadb-client.
import assert from 'node:assert/strict'
import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, createReadStream, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { systemClock } from '../../src/common/index.js'
import { AUTO_DUMP_SCRIPT } from '../../src/manager/backups/auto-dump.js'
import { DumpCheck } from '../../src/worker/backups/dump-check.js'
import { readPage } from '../docs/pages.js'
import { postgresBin } from './operations/image.js'
import { until } from './support.js'

type Env = Readonly<Record<string, string>>

const ROWS = 150_000
const PASSWORD = 'a "b" $c'
const dir = mkdtempSync('/var/tmp/shoal-auto-dump-')
chmodSync(dir, 0o777)
writeFileSync(join(dir, 'password'), `${PASSWORD}\n`)
const servers: ChildProcess[] = []
const base = {
  PATH: `${postgresBin()}:/usr/bin:/usr/sbin`,
  RESTIC_PASSWORD: 'a',
  RESTIC_REPOSITORY: join(dir, 'restic'),
}

const sh = (script: string, env: Env = {}, input = ''): string =>
  execFileSync('sh', ['-ec', script], {
    cwd: dir,
    env: { ...base, ...env },
    input,
    stdio: 'pipe',
    encoding: 'utf8',
  }).trim()

async function start(script: string, probe: string, env: Env): Promise<void> {
  servers.push(spawn('sh', ['-ec', script], { cwd: dir, env: { ...base, ...env }, stdio: 'ignore' }))
  await until('the server answers', 120, async () => sh(`${probe} >/dev/null && echo up || true`, env) === 'up')
}

/** Writes the file `dump`, and checks it as a node does. */
async function dump(env: Env, script = AUTO_DUMP_SCRIPT, encoding = 'plain'): Promise<void> {
  sh(`exec >dump\n${script}`, env)
  const check = new DumpCheck(systemClock)
  for await (const _ of check.read(createReadStream(join(dir, 'dump'))));
  assert.deepEqual([check.defect, check.encoding], [null, encoding])
}

/** Loads the dump with the manual's command for this client. */
function load(client: string, env: Env): string {
  const lines = readPage('docs/reference/dumps.md').blocks.flatMap(({ text }) => text.split('\n'))
  const [, script] = /sh -c '(.*)'$/.exec(lines.find((line) => line.includes(client))!)!
  return sh(`exec <dump; ${script}`, env)
}

async function measure(name: string, env: Env, change: () => void): Promise<void> {
  const save = async (): Promise<{ data_added: number; total_bytes_processed: number }> => {
    await dump(env)
    return JSON.parse(sh('restic --no-cache backup --quiet --json --stdin <dump').split('\n').at(-1)!)
  }
  await save()
  change()
  const { data_added: added, total_bytes_processed: size } = await save()
  console.log(`${name}: after one changed row, restic has added ${added} of ${size} bytes`)
  // Chunks have up to 8 MiB, and their boundaries differ between repositories.
  assert.ok(added < size * 0.8)
}

async function postgres(): Promise<void> {
  const asPostgres = 'setpriv --reuid postgres --regid postgres --clear-groups'
  const server = async (PGPORT: string) => {
    const env = { PGHOST: dir, PGPORT, POSTGRES_USER: 'app', POSTGRES_PASSWORD_FILE: join(dir, 'password') }
    sh(`${asPostgres} initdb -N -D pg${PGPORT} -U app -A scram-sha-256 --pwfile password -E UTF8 --no-locale`)
    await start(`exec ${asPostgres} postgres -D pg${PGPORT} -F -k ${dir} -h ''`, 'pg_isready', env)
    const sql = (text: string): string =>
      sh('psql -qAt -v ON_ERROR_STOP=1 -U app postgres', { ...env, PGPASSWORD: PASSWORD }, text)
    sql('create database app')
    return { env, sql }
  }
  const [source, target] = [await server('5001'), await server('5002')]
  source.sql(`create role reader; create database other owner reader;
    \\c other\ncreate table o as select 7 as n; grant select on o to reader;
    \\c app\ncreate table t as select i, 'é🐟''"' || md5(i::text) s, sha256(i::text::bytea) b from generate_series(1, ${ROWS}) i`)
  const login = { ...source.env, PGUSER: 'app', PGPASSWORD: PASSWORD }
  await dump(login, 'pg_dump -Fc other', 'compressed')
  await dump(login, 'pg_dump -Fc -Z0 other')
  await dump(login, 'pg_dumpall --globals-only && pg_dump other')
  await measure('PostgreSQL', source.env, () => source.sql('\\c app\ndelete from t where i = 5'))
  load('psql -q -U', { ...target.env, PGPASSWORD: PASSWORD })
  const query = `\\c app\nselect count(*), md5(string_agg(t::text, ',' order by i)) from t;\n\\c other\nset role reader; table o`
  assert.equal(target.sql(query), source.sql(query))
  console.log(`PostgreSQL has the same rows: ${target.sql(query)}`)
}

async function mariadb(): Promise<void> {
  const server = async (name: string) => {
    const env = { MYSQL_HOME: join(dir, name) }
    const options = `--no-defaults --datadir=${dir}/${name} --user=root --innodb-log-file-size=16M`
    sh(
      `mariadb-install-db ${options} --force --skip-name-resolve --skip-test-db --auth-root-authentication-method=normal`,
    )
    writeFileSync(join(dir, name, 'my.cnf'), `[client]\nsocket=${dir}/${name}.sock\n`)
    await start(
      `exec mariadbd ${options} --skip-networking --socket=${dir}/${name}.sock`,
      'mariadb -u root -e "do 1"',
      env,
    )
    const setup = `create database shop; create user app identified by 'hush'; grant all on shop.* to app;
      alter user root@localhost identified by '${PASSWORD}'`
    sh('mariadb -u root', env, setup)
    const sql = (text: string): string =>
      sh('mariadb -N -u root --default-character-set=utf8mb4', { ...env, MYSQL_PWD: PASSWORD }, text)
    return { env, sql }
  }
  const [source, target] = [await server('a'), await server('b')]
  source.sql(`create database \`other é\`; create table \`other é\`.o as select 7 n; use shop;
    create table t (i int primary key, s text charset utf8mb4, b blob)
      select seq i, concat('é🐟''"', md5(seq)) s, unhex(sha1(seq)) b from seq_1_to_${ROWS}`)
  const rows = 'select count(*), sum(crc32(concat(i, hex(s), hex(b)))) from shop.t'
  const root = { MARIADB_ROOT_PASSWORD: PASSWORD }
  source.sql(`create function shop.f() returns int deterministic return 8;
    create definer = app function shop.own() returns int deterministic return 9;
    create view shop.v as select shop.own() n; create table shop.h (n int) with system versioning;
    insert into shop.h values (1); update shop.h set n = 2`)
  await dump({ ...source.env, MARIADB_RANDOM_ROOT_PASSWORD: 'yes', MYSQL_USER: 'app', MYSQL_PASSWORD: 'hush' })
  assert.match(load('mariadb -u', { ...target.env, ...root }), /This dump lacks 1 stored routines/)
  const history = 'select n from shop.v; select count(*) from shop.h for system_time all'
  assert.equal(target.sql(`${rows}; ${history}`), source.sql(`${rows}; ${history}`))
  target.sql('drop database shop')

  // In hexadecimal, this row is larger than the server's default limit for a statement.
  source.sql(`create table \`other é\`.large as select repeat(unhex('00'), 15 << 20) b`)
  const env = { ...source.env, MYSQL_ROOT_PASSWORD_FILE: join(dir, 'password') }
  await measure('MariaDB', env, () => source.sql('delete from shop.t where i = 5'))
  load('mariadb -u', { ...target.env, ...root })
  const query = `${rows}; ${history}; select n, shop.f(), length(b) from \`other é\`.o, \`other é\`.large`
  assert.equal(target.sql(query), source.sql(query))
  console.log(`MariaDB has the same rows: ${target.sql(query)}`)

  source.sql(`create table shop.precise (n int, s bigint unsigned as row start, e bigint unsigned as row end,
    period for system_time (s, e)) with system versioning; alter user root@localhost identified by ''`)
  await dump(env)
  assert.match(load('mariadb -u', { ...target.env, ...root }), /This dump lacks the history/)
}

try {
  sh('restic init')
  await postgres()
  await mariadb()
} finally {
  const running = servers.filter(({ exitCode }) => exitCode === null)
  await Promise.all(running.map((server) => server.kill() && once(server, 'exit')))
  rmSync(dir, { recursive: true })
}
