import test from 'ava'
import { Node, NodeRole, NodeSpec, SessionInfo } from '#proto'
import { Mutex, nullLogger, seededRng } from '../../src/common/index.js'
import {
  desiredOf,
  type Facts,
  nextStep,
  Reconciler,
  type ReconcilerModules,
  type Step,
} from '../../src/node/reconciler.js'
import { FakeClock } from '../manager/support/fake-clock.js'

const { MANAGER, WORKER } = NodeRole

const session = (role: NodeRole, desiredRole = role, roots = 'A'): Facts['desired'] =>
  desiredOf(
    SessionInfo.create({
      rootCa: Buffer.from(roots),
      node: Node.create({ role, spec: NodeSpec.create({ desiredRole }) }),
    }),
  )

const worker: Facts = {
  ...{ certificate: { role: 'worker', ca: 'A' }, desired: session(WORKER), manager: 'absent', renewalInMs: 1e9 },
  ...{ hasAgent: true, hasLeftovers: false, isLocked: false, isRemoved: false, knowsOtherManagers: true },
}
const manager: Facts = {
  ...worker,
  certificate: { role: 'manager', ca: 'A' },
  desired: session(MANAGER),
  manager: 'running',
}

const CASES: Record<string, readonly [Facts, Step | null]> = {
  // The CA issues the current role, and each renewal ends the session. So an early renewal would repeat until the managers refuse sessions.
  'while a demotion is pending': [{ ...manager, desired: session(MANAGER, WORKER) }, null],
  'while a promotion is pending': [{ ...worker, desired: session(WORKER, MANAGER) }, null],
  'after a demotion': [{ ...manager, desired: session(WORKER) }, 'renew'],
  'after a promotion': [{ ...worker, desired: session(MANAGER) }, 'renew'],
  'when the first session has other roots': [{ ...worker, desired: session(WORKER, WORKER, 'AB') }, 'renew'],
  'when the renewal is due without a session': [{ ...worker, desired: null, renewalInMs: 0 }, 'renew'],
  'for a manager without a log': [{ ...manager, manager: 'absent' }, 'joinRaft'],
  'without a log or a session': [{ ...manager, manager: 'absent', desired: null }, null],
  'without a log, during a demotion': [{ ...manager, manager: 'absent', desired: session(MANAGER, WORKER) }, null],
  'for a worker with a log': [{ ...worker, manager: 'diskFull' }, 'removeManager'],
  'after an error of the disk': [{ ...manager, manager: 'diskError' }, null],
  'for a locked manager': [{ ...manager, isLocked: true, hasAgent: false, renewalInMs: 0 }, null],
  'for a removed node': [{ ...worker, isRemoved: true, hasAgent: false }, 'leave'],
}
for (const [title, [facts, step]] of Object.entries(CASES))
  test(`${title}, the next step is ${step ?? 'none'}`, (t) => void t.is(nextStep(facts), step))

test('steps that fail or have no effect back off, block no other, and log an error once', async (t) => {
  const [clock, mutex] = [new FakeClock(), new Mutex()]
  const counts = { starts: 0, renewals: 0, errors: 0 }
  const reconciler = new Reconciler({
    ...{ clock, rng: seededRng(1), logger: { ...nullLogger, error: () => void counts.errors++ } },
    exclusive: (fn) => mutex.run(fn),
    facts: () => ({ ...manager, manager: 'stopped', renewalInMs: 0 }),
    steps: {
      renew: async () => void counts.renewals++,
      async startManager() {
        counts.starts++
        throw new Error('port in use')
      },
    } as unknown as ReconcilerModules['steps'],
  })
  await reconciler.wake()
  for (let s = 0; s < 100; s++) await clock.advance(1000)
  for (const count of [counts.starts, counts.renewals]) t.true(count >= 10 && count <= 24, `${count} attempts`)
  t.is(counts.errors, 1)
})
