// `shoal protect --dump`, and the dump that `shoal backup dump` chooses.
import test from 'ava'
import { chooseDump } from '../../../src/cli/backup/dump.js'
import type { BackupJson, DumpJson } from '../../../src/cli/backup/lists.js'
import { newDatabaseWarnings } from '../../../src/cli/deploy/databases.js'
import { dumpChanges } from '../../../src/cli/protect/dumps.js'
import { editLabels } from '../../../src/cli/protect/shoal-file.js'
import { projectOf } from '../../compose/support.js'

const FILE = `services:
  db: { image: a, volumes: ['db:/data'] }
  web: { image: a }
  migrate: { image: a, volumes: ['db:/data'], deploy: { mode: replicated-job } }
volumes: { db: { labels: { shoal.group: data } } }
`
function changes(text: string, flags: string[], { isDeployed = true } = {}) {
  const project = projectOf(text)
  const deployed = isDeployed ? Object.keys(project.services).map((name) => `${project.name}_${name}`) : []
  return dumpChanges({ declared: project, classified: project, deployed }, flags)
}
const edit = (text: string, ...flags: string[]): string => editLabels(text, changes(text, flags).edits)
const withService = (keys: string): string =>
  `services: { db: { ${keys} } }\nvolumes: { db: { labels: { shoal.group: data } } }`

test('the command stays as it was typed, and none turns it off', (t) => {
  for (const command of [
    `PGPASSWORD="$(cat $FILE)" pg_dump --format=custom -U '\${USER:-a}' $$ # b: c`,
    '["pg_dump", "a=b"]',
    'a &&\n  b',
    'true',
  ]) {
    const text = edit(FILE, `db=${command}`)
    t.is(projectOf(text).services.db!.deploy!.labels!['shoal.dump'], command)
    t.is(edit(text, `db=${command}`), text)
    t.regex(edit(text, 'db=None'), /shoal.dump: .?none/)
  }
})

test('a dump that could never be made is refused', (t) => {
  for (const [flags, message] of [
    [['db'], /give SERVICE=COMMAND/],
    [['pg=a'], /no such service: the project has db, migrate, web/],
    [['web=a'], /mounts none of the project's data/],
    [['migrate=a'], /it is a job/],
    [['db=["a", 1]'], /JSON array of strings/],
    [['db=a', 'db=b'], /join its commands/],
  ] as const)
    t.throws(() => edit(FILE, ...flags), { message })
})

test('a database needs no command, and has a warning until it has a dump', (t) => {
  for (const [image, target, isDatabase] of [
    ['postgres:18', '/data', true],
    ['registry.test:5000/library/mariadb', '/data', true],
    [`mysql:8@sha256:${'0'.repeat(64)}`, '/data', true],
    ['pgvector/pgvector:pg16', '/data', true],
    ['own', '/var/lib/postgresql/data', true],
    ['own', '/var/lib/mysql/', true],
    ['own', '/var/lib/mysql:ro', false],
    ['postgrest/postgrest', '/data', false],
    ['supabase/postgres-meta', '/data', false],
    ['bitnami/postgresql', '/data', true],
    ['bitnamilegacy/mariadb-galera:11', '/data', true],
    ['timescale/timescaledb-ha:pg16', '/data', true],
    ['registry.test/mysql/community-server:8', '/data', true],
    ['own', '/bitnami/mysql/data', true],
    ['own', '/home/postgres/pgdata/data', true],
    ['own/community-server', '/data', false],
    ['prometheuscommunity/postgres-exporter', '/data', false],
    ['mongo', '/data', false],
  ] as const) {
    const text = withService(`image: '${image}', volumes: ['db:${target}']`)
    t.is(/protect --dump db"/.test(changes(text, []).warnings.join()), isDatabase, image)
    t.deepEqual(changes(text, ['db=Auto']).warnings, [])
    if (isDatabase) t.is(projectOf(edit(text, 'db')).services.db!.deploy!.labels!['shoal.dump'], 'auto')
    else t.throws(() => edit(text, 'db'), { message: /give SERVICE=COMMAND, or db=auto/ })
  }
})

test('each other database has a warning that says why it has no dump, until the user decides', (t) => {
  for (const [keys, reason] of [
    ["image: mongodb/mongodb-community-server, volumes: ['db:/data']", /no command for MongoDB: .*db=COMMAND/],
    ["image: 'registry.test/mssql/server:2022', volumes: ['db:/data']", /no command for SQL Server/],
    ["image: postgres, volumes: ['/srv:/var/lib/postgresql']", /files are not in the project's data/],
    ["image: valkey/valkey-bundle, volumes: ['db:/data']", /^$/],
    ["image: minio/minio, volumes: ['db:/data']", /^$/],
    ['image: postgres, entrypoint: [sh, backup.sh]', /^$/],
  ] as const) {
    t.regex(changes(withService(keys), []).warnings.join(), reason, keys)
    t.deepEqual(changes(withService(keys), ['db=none']).warnings, [])
    t.deepEqual(changes(edit(withService(keys), 'db=none'), []).warnings, [])
  }
})

test('a deploy that adds a database to a project with backups says that it has no dump', (t) => {
  const warnings = (labels: string, deployed: string[]): string => {
    const database = withService("image: postgres, volumes: ['db:/data']")
    const project = projectOf(`${database}\nx-shoal: { volume_labels: { ${labels} } }`)
    return newDatabaseWarnings({ declared: project, classified: project, deployed }).join()
  }
  t.regex(warnings("shoal.backup: '@daily'", []), /no dump .*protect --dump db"/)
  t.is(warnings("shoal.backup: '@daily'", ['p_db']), '')
  t.is(warnings('', []), '')
})

test("before the first deploy, the data may be in the image's VOLUME", (t) => {
  const dump = (keys: string) => changes(withService(keys), ['db'], { isDeployed: false })
  t.is(dump('image: postgres').edits.length, 1)
  t.throws(() => dump("image: postgres, volumes: ['/srv:/var/lib/postgresql']"), { message: /add --import \/srv$/ })
})

test('a first schedule adds a dump to the servers of databases, and not to their clients', (t) => {
  const project = projectOf(`services:
  db: { image: postgres, command: postgres -c fsync=on, volumes: ['db:/var/lib/postgresql/data'] }
  archiver: { image: own, volumes: ['db:/var/lib/postgresql/data'] }
  built: { image: own, command: start, volumes: ['other:/var/lib/mysql'] }
  moved: { image: postgres, environment: [PGDATA=/data], volumes: ['other:/data'] }
  loop: { image: postgres, entrypoint: [sh, backup.sh], volumes: ['other:/dumps'] }
  client: { image: own/backup-postgres, environment: [POSTGRES_HOST=db], volumes: ['other:/dumps'] }
  declined: { image: mariadb, volumes: ['other:/data'], deploy: { labels: { shoal.dump: none } } }
volumes: { db: { labels: { shoal.group: data } }, other: { labels: { shoal.group: data } } }`)
  const defaults = (hasNewSchedule: boolean) =>
    dumpChanges({ declared: project, classified: project, deployed: [], hasNewSchedule }).defaults.toSorted()
  t.deepEqual([defaults(true), defaults(false)], [['built', 'db', 'moved'], []])
})

test('the latest dump is chosen, unless it has shrunk or is damaged', (t) => {
  const choose = (statuses: (DumpJson['Status'] | null)[], { id = undefined as string | undefined, day = 0 } = {}) => {
    const all = statuses.map(
      (Status, i) =>
        ({
          ...{ ID: `b${i + 1}`, Target: 'main', CreatedAt: `2026-01-0${i + 1}T00:00:00Z` },
          ...(Status && { Dumps: [{ Service: 'db', ID: 'd', Size: 1, Status }] }),
        }) as BackupJson,
    )
    const { backup, warning } = chooseDump(all, {
      service: 'db',
      volume: 'g',
      id,
      atMs: day ? Date.UTC(2026, 0, day) : null,
    })
    return `${backup.ID} ${warning}`.trim()
  }
  t.is(choose(['ok', 'ok']), 'b2')
  t.is(choose(['ok', 'shrunk'], { day: 1 }), 'b1')
  t.is(choose(['ok', 'shrunk'], { id: 'B2' }), 'b2')
  t.regex(choose(['ok', null]), /^b1 the later backup b2 .* has no dump of db/)
  for (const status of ['shrunk', 'damaged'] as const)
    t.throws(() => choose(['ok', status]), { message: /the last good one is in backup b1 .* --snapshot ID/ })
  t.throws(() => choose([null]), { message: /no dump of db: .*protect --dump/ })
  t.throws(() => choose(['ok', null], { id: 'b2' }), { message: /no such dump/ })
})
