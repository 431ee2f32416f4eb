import test from 'ava'
import { checkUpFlags, type UpFlags } from '../../src/cli/compose/up.js'
import { decide, type Phase, type PolicyFlags, upPolicy } from '../../src/cli/compose/up-policy.js'
import {
  type Condition,
  EMPTY_TABLE,
  type Input,
  isStopped,
  type RunTable,
  readiness,
  update,
} from '../../src/compose/executor/run-table.js'
import type { Plan } from '../../src/compose/index.js'
import { ContainerModel, containerOf } from './container-model.js'
import { projectOf } from './support.js'

type Result = string | number | null

interface Client {
  readonly table: RunTable
  /** How many steps the daemon has taken, and how many of their events have arrived. */
  readonly done: number
  readonly delivered: number
  /** Responses that have not arrived. */
  readonly responses: readonly Input[]
  readonly phase: Phase
}

/**
 * The results of `judge` in every order of the steps, their events, and the responses to the list and to inspections.
 * The steps after `subscribe` are the daemon's, or the command's: `list`, `plan`, `request VERB ID`, `lost` or a phase.
 */
function results(script: string, judge: (table: RunTable, phase: Phase) => Result): Result[] {
  const [before = [], steps = []] = script.split('subscribe').map((part) => part.split(/, ?/).filter(Boolean))
  const daemons = Array.from({ length: steps.length + 1 }, (_, done) => {
    const daemon = new ContainerModel()
    for (const step of before) daemon.act(step)
    daemon.pending.length = 0
    for (const step of steps.slice(0, done)) if (/^\w+\d /.test(step)) daemon.act(step)
    return daemon
  })
  const found = new Set<Result>()
  const seen = new Set<string>()
  const visit = (c: Client): void => {
    const rows = [...c.table.rows.values()]
    const responses = c.responses.map((r) =>
      r.type === 'inspected' ? [r.row.id, c.table.rows.get(r.row.id)?.version === r.row.version && r.found] : r,
    )
    const key = JSON.stringify({ ...c, responses, rows }, (k, v) =>
      ['version', 'order', 'labels'].includes(k) ? 0 : v,
    )
    if (seen.has(key)) return
    seen.add(key)
    const result = c.done > steps.indexOf('plan') ? judge(c.table, c.phase) : null
    if (result !== null) return void found.add(result)
    const daemon = daemons[c.done]!
    const next: Partial<Client>[] = c.responses.map((r) => ({
      table: update(c.table, r),
      responses: c.responses.filter((other) => other !== r),
    }))
    const event = daemon.pending[c.delivered]
    if (event) next.push({ table: update(c.table, { type: 'event', event }), delivered: c.delivered + 1 })
    for (const row of rows)
      if (!row.state && !c.responses.some((r) => r.type === 'inspected' && r.row.id === row.id))
        next.push({ responses: [...c.responses, { type: 'inspected', row, found: daemon.inspect(row.id) }] })
    const [step, verb, id = ''] = steps[c.done]?.split(' ') ?? []
    const done = c.done + 1
    if (step === 'list')
      next.push({ done, responses: [...c.responses, { type: 'listed', ids: [...daemon.states.keys()] }] })
    else if (step === 'request') next.push({ done, table: update(c.table, { type: verb as 'start', id }) })
    else if (step === 'lost') next.push({ done, table: update(c.table, { type: 'lost' }) })
    else if (step === 'started' || step === 'stopped')
      next.push({ done, phase: step, table: update(c.table, { type: 'refresh', ids: rows.map((r) => r.id) }) })
    else if (step === 'plan' ? c.table.coverage === 'complete' && rows.every((r) => r.state) : step) next.push({ done })
    if (next.length === 0) found.add('waits')
    for (const change of next) visit({ ...c, ...change })
  }
  visit({ table: EMPTY_TABLE, done: 0, delivered: 0, responses: [], phase: 'starting' })
  return [...found]
}

const PROJECT = projectOf(`services:
  a: {image: a}
  job: {image: a}
  none: {image: a, scale: 0}
  tests: {image: a, depends_on: {job: {condition: service_completed_successfully}}}
`)
const planOf = (steps: object[] = []): Plan => ({ steps }) as unknown as Plan

/** The statuses of an attached `up`. If the script has no step `stopped`, the decision to stop is the result. */
function up(script: string, flags: PolicyFlags, { steps = [] as object[], interrupts = 0 } = {}): Result[] {
  const policy = upPolicy(PROJECT, planOf(steps), [], flags)
  return results(script, (table, phase) => {
    const decision = decide(table, policy, phase, interrupts)
    if (decision === 'continue' || (decision === 'stop' && script.includes('stopped'))) return null
    return typeof decision === 'string' ? decision : decision.status
  })
}

const OPEN = 'subscribe, list, plan'
const RUNNING = `a1 start, ${OPEN}`
const start = (id: string): string => `${id} create, request start ${id}, ${id} start`
const ON_FAILURE = { abortOnContainerFailure: true }
const ON_EXIT = { abortOnContainerExit: true }

/** The scripts that have `step` at each position of `steps`. */
const anywhere = (step: string, steps: string): string[] =>
  [...steps.split(', '), ''].map((_, i, all) => [...all.slice(0, i), step, ...all.slice(i, -1)].join(', '))

test('the table ends up right wherever the list comes among the events', (t) => {
  const stopped = (table: RunTable): Result => ([...table.rows.values()].every(isStopped) ? 'stopped' : null)
  for (const [steps, expected] of [
    ['a1 restarting 1, a1 start, a1 exited 2', 'stopped'],
    ['a1 exited 1, a1 destroy', 'stopped'],
    ['a1 restarting 1, a1 start', 'waits'],
    ['a1 restarting 1', 'waits'],
  ])
    for (const script of anywhere('list', steps!))
      t.deepEqual(results(`a1 start, subscribe, ${script}, plan`, stopped), [expected], script)
})

test('a running container that fails before, during or after the other starts aborts with its code', (t) => {
  for (const script of anywhere('a1 exited 7', `${start('job1')}, started`)) {
    t.deepEqual(up(`${RUNNING}, ${script}`, ON_FAILURE), ['stop'], script)
    t.deepEqual(up(`${RUNNING}, ${script}, job1 exited 137, stopped`, ON_FAILURE), [7], script)
  }
})

test('a run that is over before its first event arrives counts', (t) => {
  for (const script of anywhere('started', 'a1 exited 3, a1 destroy')) {
    t.deepEqual(up(`${OPEN}, ${start('a1')}, ${script}, stopped`, ON_FAILURE), [3], script)
    t.deepEqual(up(`${OPEN}, ${start('a1')}, ${script}`, {}), [0], script)
  }
})

test('up continues through restarts, and the first failure is its status', (t) => {
  const script = `${RUNNING}, started, a1 restarting 0, a1 start, a1 restarting 4, a1 start, a1 restarting 5`
  t.deepEqual(up(script, {}), ['waits'])
  t.deepEqual(up(`${script}, a1 start, a1 exited 6, stopped`, ON_FAILURE), [4])
})

test('the exits that the plan causes do not abort', (t) => {
  const old = containerOf('a1')
  for (const [step, script, id] of [
    [{ do: 'create', replaces: old }, `a1 exited 137, a1 destroy, ${start('a2')}`, 'a2'],
    [{ do: 'restart', container: old }, 'request restart a1, a1 exited 137, a1 start', 'a1'],
  ] as const) {
    t.deepEqual(up(`${RUNNING}, ${script}, started`, ON_EXIT, { steps: [step] }), ['waits'])
    t.deepEqual(up(`${RUNNING}, ${script}, started, ${id} exited 2, stopped`, ON_EXIT, { steps: [step] }), [2])
  }
})

test('a removal, a lost connection and the exit code of an earlier run are no success', (t) => {
  const flags = { exitCodeFrom: 'a' }
  t.deepEqual(up(`${RUNNING}, started, a1 exited 137, a1 destroy, stopped`, flags), [137])
  t.deepEqual(up(`${RUNNING}, started, a1 destroy, stopped`, flags), [1])
  t.deepEqual(up(`a1 start, a1 exited 0, ${OPEN}, ${start('job1')}, job1 exited 0, stopped`, flags), [1])
  for (const script of anywhere('lost', 'started')) t.deepEqual(up(`${RUNNING}, ${script}, a1 exited 0`, {}), ['lost'])
})

test('Ctrl-C stops the containers and exits with 130, the third one without waiting', (t) => {
  for (const interrupts of [1, 2]) {
    t.deepEqual(up(RUNNING, {}, { interrupts }), ['stop'])
    t.is(decide(EMPTY_TABLE, null, 'stopping', interrupts), 'continue')
    t.deepEqual(up(`${OPEN}, ${start('a1')}, a1 exited 0, stopped`, { exitCodeFrom: 'a' }, { interrupts }), [130])
  }
  t.deepEqual(decide(EMPTY_TABLE, null, 'stopping', 3), { status: 130 })
})

test('--exit-code-from is honoured or refused with each flag that affects the end of up', (t) => {
  const script = `job1 start, ${OPEN}, job1 exited 0, ${start('tests1')}, started`
  const flags = (more: object): UpFlags => ({ exitCodeFrom: 'tests', start: true, ...more }) as UpFlags
  const shown = [{ attach: ['job'] }, { noAttach: ['tests'] }, { attachDependencies: true }]
  for (const more of [{}, ON_EXIT, ON_FAILURE, { watch: true }, ...shown]) {
    checkUpFlags(flags(more))
    t.deepEqual(up(script, flags(more)), ['waits'])
    for (const code of [0, 5]) t.deepEqual(up(`${script}, tests1 exited ${code}, stopped`, flags(more)), [code])
  }
  for (const more of [{ detach: true }, { wait: true }, { start: false }])
    t.throws(() => checkUpFlags(flags(more)), { message: /--exit-code-from/ })
  t.throws(() => up(script, { exitCodeFrom: 'none' }), { message: /no container to start/ })
  t.throws(() => up(script, { exitCodeFrom: 'other' }), { message: 'no such service: other' })
})

test('a wait has one result, whenever it begins', (t) => {
  const cases: [Condition, string, string][] = [
    ['running_or_healthy', 'a1 exited 0', 'exited (0)'],
    ['running_or_healthy', 'a1 exited 3', 'exited (3)'],
    ['running_or_healthy', 'a1 restarting 0, a1 start', 'met'],
    ['running_or_healthy', 'a1 restarting 1, a1 start, a1 exited 0', 'exited (0)'],
    ['running_or_healthy', 'a1 health starting, a1 exited 0', 'exited (0)'],
    ['service_completed_successfully', 'a1 restarting 1, a1 start, a1 exited 0, a1 destroy', 'met'],
    ['service_completed_successfully', 'a1 exited 2, a1 destroy', "didn't complete successfully: exit 2"],
    ['service_completed_successfully', 'a1 destroy', 'was removed'],
  ]
  for (const [condition, steps, expected] of cases) {
    const judge = (table: RunTable, phase: Phase): Result => {
      const result = phase === 'started' ? readiness(table.rows.get('a1')!, condition) : 'waiting'
      if (typeof result === 'object') return result.failure
      return result === 'met' ? result : null
    }
    for (const script of anywhere('started', steps))
      t.deepEqual(results(`${OPEN}, ${start('a1')}, ${script}`, judge), [expected], script)
  }
})

test('the replica whose failure has aborted gives the status, although another has succeeded before', (t) => {
  const script = `a2 start, ${RUNNING}, started, a1 exited 0, a2 exited 3, stopped`
  t.deepEqual(up(script, { ...ON_FAILURE, exitCodeFrom: 'a' }), [3])
})
