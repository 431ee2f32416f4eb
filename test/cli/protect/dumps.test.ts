// `shoal protect --dump`, and the dump that `shoal backup dump` chooses.
import test from 'ava'
import { chooseDump } from '../../../src/cli/backup/dump.js'
import type { BackupJson, DumpJson } from '../../../src/cli/backup/lists.js'
import { dumpChanges } from '../../../src/cli/protect/dumps.js'
import { editLabels } from '../../../src/cli/protect/shoal-file.js'
import { projectOf } from '../../compose/support.js'

const FILE = `services:
  db: { image: a, volumes: ['db:/data'] }
  web: { image: a }
  migrate: { image: a, volumes: ['db:/data'], deploy: { mode: replicated-job } }
volumes: { db: { labels: { shoal.group: data } } }
`
const edit = (text: string, ...flags: string[]): string =>
  editLabels(text, dumpChanges(projectOf(text), projectOf(text), flags).edits)

test('the command stays as it was typed, and none removes it', (t) => {
  for (const command of [
    `PGPASSWORD="$(cat $FILE)" pg_dump --format=custom -U '\${USER:-a}' $$ # b: c`,
    '["pg_dump", "a=b"]',
    'a &&\n  b',
    'true',
  ]) {
    const text = edit(FILE, `db=${command}`)
    t.is(projectOf(text).services.db!.deploy!.labels!['shoal.dump'], command)
    t.is(edit(text, `db=${command}`), text)
    t.notRegex(edit(text, 'db=None'), /dump/)
  }
  t.is(edit(FILE, 'web=none'), FILE)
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
