// Which services add a dump to a group's backup, and which failed dumps are reported.
import { DumpFailure, Schedule } from '#proto'
import {
  checkDumpLabel,
  currentDumpFailures,
  dumpCommands,
  dumpProblems,
  dumpWarnings,
} from '../../../src/manager/backups/dumps.js'
import { DATA, dataMount, GROUP, member, SHOP } from '../support/project.js'
import type { ServiceOptions } from '../support/service-spec.js'
import * as s from '../support/state.js'
import { type Change, mount } from '../support/state.js'
import { testTable } from '../support/table.js'

const dumped = (name: string, mounts = [dataMount()], options: ServiceOptions = {}): Change =>
  member(name, mounts, { labels: { 'shoal.dump': 'pg_dumpall' }, ...options })
const DUMPED = [...SHOP, dumped('shop_db')]

testTable(
  "each service of the group adds its dump, and no other stack's",
  DUMPED,
  (tx) => [...dumpCommands(tx, GROUP).keys()],
  {
    one: [['shop_db']],
    'a second one on the second member': [
      ['shop_db', 'shop_search'],
      s.group(GROUP, 'w1', ['shop_db', 'shop_index']),
      dumped('shop_search', [mount('shop_index', DATA)]),
    ],
    'a second one without the label': [['shop_db'], member('shop_web', [dataMount()])],
    'another stack that is granted the volume': [['shop_db'], dumped('blog_db', [mount('shop_db')])],
    'a job': [['shop_db'], dumped('shop_migrate', [dataMount()], s.JOB)],
    'it is being removed': [[], s.serviceFields('shop_db', { pendingDelete: true })],
  },
)

testTable('a dump that could never be made is refused', DUMPED, (tx) => checkDumpLabel(tx.get('service', 'shop_db')!), {
  'its second volume is in a group': [undefined, dumped('shop_db', [mount('cache'), dataMount()])],
  'it has no dump': [undefined, member('shop_db', [], s.JOB)],
  'no volume is in a group': [/^refused: .*mounts no volume with shoal.group/, dumped('shop_db', [mount('cache')])],
  'a job': [/^refused: .*a job has no task/, dumped('shop_db', [dataMount()], s.JOB)],
  'no command': [
    /^refused: .*give a shell command/,
    dumped('shop_db', [dataMount()], { labels: { 'shoal.dump': '["pg_dump", 1]' } }),
  ],
})

const failed = (...services: string[]): Change =>
  s.backedUp(GROUP, { dumpFailures: services.map((service) => DumpFailure.create({ service, error: 'status 1' })) })
testTable(
  'each failed dump is reported while its service has the label',
  [...DUMPED, dumped('shop_search')],
  (tx) => currentDumpFailures(tx, GROUP).map(({ service }) => service),
  {
    none: [[], failed()],
    both: [['shop_db', 'shop_search'], failed('shop_db', 'shop_search')],
    'the first has lost the label': [
      ['shop_search'],
      failed('shop_db', 'shop_search'),
      member('shop_db', [dataMount()]),
    ],
  },
)

testTable(
  'a dump that no schedule makes gets a warning',
  DUMPED,
  (tx) => dumpWarnings(tx.get('service', 'shop_db')!).join(),
  {
    'no schedule': [/^its volumes have no backup schedule/],
    'the second mount has one': [
      '',
      dumped('shop_db', [mount('shop_index', DATA), dataMount({ ...DATA, 'shoal.backup': '@daily' })]),
    ],
    'no dump': ['', member('shop_db', [dataMount()])],
  },
)

const DAYS_AGO = s.backedUp(GROUP, {
  ended: s.minutesAgo(2 * 24 * 60),
  dumpFailures: [DumpFailure.create({ service: 'shop_db', error: 'status 1' })],
})
testTable(
  'a failed dump stays a problem while a schedule should have replaced it',
  DUMPED,
  (tx) => dumpProblems(tx, s.NOW).map(({ kind, subject }) => `${kind} ${subject.name}`),
  {
    'it has just failed': [[`dump_failed ${GROUP}`], failed('shop_db')],
    'two days ago, with a schedule': [
      [`dump_failed ${GROUP}`],
      DAYS_AGO,
      s.job(GROUP, { schedule: Schedule.create() }),
    ],
    'two days ago, by hand': [[], DAYS_AGO],
  },
)
