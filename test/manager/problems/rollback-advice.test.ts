// When a remedy offers a rollback, and to which revision.
import test from 'ava'
import { Meta, RevisionOutcome, type Service, type ServiceSpec, StackRevision, UpdateStatus } from '#proto'
import { STACK_LABEL } from '../../../src/common/index.js'
import { clusterMs } from '../../../src/manager/objects/index.js'
import { type Problem, problemKey } from '../../../src/manager/problems/index.js'
import { resourceShortage, serviceOutage } from '../../../src/manager/problems/problem-key.js'
import { type ObservedProblem, remedyWithRollback } from '../../../src/manager/problems/rollback-advice.js'
import { createStore } from '../../../src/manager/store/index.js'
import { FakeClock } from '../support/fake-clock.js'
import { serviceSpec } from '../support/service-spec.js'
import * as s from '../support/state.js'

const { OUTCOME_SUCCEEDED: WORKED, OUTCOME_FAILED: FAILED } = RevisionOutcome
const DAY = 1440

/** A revision's image, its age in minutes, its outcome, and whether a rollback has made it. */
type Revision = readonly [string, number, RevisionOutcome, boolean?]

const specOf = (image: string, name = 'shop_web'): ServiceSpec =>
  serviceSpec(name, { image, labels: { [STACK_LABEL]: 'shop' } })

const observed = (minutes: number, fields: Partial<Problem>, incidentKey?: string): ObservedProblem => {
  const problem: Problem = {
    kind: 'crash_loop',
    subject: { type: 'service', name: 'shop_web' },
    cause: '',
    remedy: 'see the log',
    ...fields,
  }
  const member = { observedMs: clusterMs(s.minutesAgo(minutes)) }
  return { problem, member, incidentKey: incidentKey ?? problemKey(problem) }
}

interface Circumstances {
  /** The age of the crash loop, in minutes. */
  readonly minutes?: number
  readonly incidentKey?: string
  readonly others?: readonly ObservedProblem[]
}

/** Returns the rollback that the crash loop of the last revision gets, or "". */
function adviceFor(revisions: readonly Revision[], { minutes = 5, incidentKey, others = [] }: Circumstances): string {
  const tx = createStore({ clock: new FakeClock(s.NOW) }).dryRun()
  const [image, age] = revisions.at(-1)!
  const stored = revisions.map(([image, age, outcome, isRollback = false], i) =>
    StackRevision.create({
      ...{ id: `r${i}`, stack: 'shop', number: i + 1, outcome, isRollback, services: [specOf(image)] },
      meta: Meta.create({ createdAt: s.minutesAgo(age) }),
    }),
  )
  const updateStatus = UpdateStatus.create({ startedAt: s.minutesAgo(age) })
  const services: Record<string, Partial<Service>> = {
    shop_web: { id: 'web', spec: specOf(image), previousSpec: specOf('other'), updateStatus },
    shop_db: { id: 'db', spec: specOf('db', 'shop_db') },
  }
  const view = {
    list: (kind: 'stackRevision') => (kind === 'stackRevision' ? stored : tx.list(kind)),
    byName: (kind: string, name: string) => (kind === 'service' ? services[name] : null),
  }
  const problem = observed(minutes, { suspectedUpdate: {} }, incidentKey)
  const merged = new Proxy(tx, { get: (_, key: 'list') => view[key] ?? tx[key]?.bind?.(tx) ?? tx[key] })
  return remedyWithRollback(merged, problem, [problem, ...others]).remedy.replace(/^see the log(, or roll back: )?/, '')
}

const V1: Revision = ['v1', 30 * DAY, WORKED]
const UPDATED: readonly Revision[] = [V1, ['v2', 6, WORKED]]
const TO_FIRST = 'shoal stack rollback shop 1'
const dbOutage = (minutes: number): ObservedProblem =>
  observed(minutes, { subject: { type: 'service', name: 'shop_db' }, aliases: [serviceOutage('shop_db')] })

const CASES: readonly (readonly [string, readonly Revision[], Circumstances, string])[] = [
  ['a failure after an update', UPDATED, {}, TO_FIRST],
  ['the same on the next day', [V1, ['v2', DAY + 1, WORKED]], { minutes: DAY }, TO_FIRST],
  ['two failed revisions', [V1, ['v2', 9, FAILED], ['v3', 6, FAILED]], {}, TO_FIRST],
  ['a fix that fails too', [V1, ['v2', 6, WORKED], ['v3', 2, FAILED]], {}, TO_FIRST],
  ['a failure a day after the update', [V1, ['v2', DAY, WORKED]], {}, ''],
  ['an update after the failure began', [V1, ['v2', DAY, WORKED], ['v3', 2, FAILED]], {}, ''],
  [
    'no revision that has worked',
    [
      ['v1', 9, FAILED],
      ['v2', 6, FAILED],
    ],
    {},
    '',
  ],
  ['a failed revision that was undone', [V1, ['v2', 7, FAILED], ['v1', 6, WORKED]], {}, ''],
  ['a revision that the operator has rolled back', [V1, ['v2', 7, WORKED], ['v1', 6, WORKED, true]], {}, ''],
  ['a node that is down', UPDATED, { incidentKey: 'node_down/node/w1' }, ''],
  ['a lack of memory', UPDATED, { others: [observed(5, { aliases: [resourceShortage('shop_web')] })] }, ''],
  ['an earlier outage in the stack', UPDATED, { others: [dbOutage(8)] }, ''],
  ['a later outage in the stack', UPDATED, { others: [dbOutage(1)] }, TO_FIRST],
]

for (const [title, revisions, circumstances, expected] of CASES)
  test(`${title} gets ${expected ? 'a' : 'no'} rollback`, (t) => {
    t.is(adviceFor(revisions, circumstances), expected)
  })
