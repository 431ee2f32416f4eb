import test, { type ExecutionContext } from 'ava'
import { AlertFormat } from '#proto'
import type { Problem } from '../../../src/manager/problems/index.js'
import { Alerting } from './alerting.js'

const REFUSED: Problem = {
  kind: 'failover_refused',
  subject: { type: 'volume', name: 'db' },
  cause: 'does not fail over',
  remedy: 'shoal volume failover db',
  needsOperator: true,
}
const REQUEST_FOR_ACTION = /- action needed|Action needed|swarm recover|volume failover/

async function withUnreachableChat(t: ExecutionContext, fault: 'fail' | 'connecting' = 'fail'): Promise<Alerting> {
  const a = await Alerting.start(t)
  await a.add('chat', { format: AlertFormat.ALERT_SLACK })
  a.faults.set('chat', fault)
  return a
}

/** Advances the clock, and lets the quorum alert's file be written meanwhile. */
async function advanceUntil(a: Alerting, isDone: () => boolean): Promise<void> {
  for (let seconds = 0; !isDone(); seconds++) {
    if (seconds > 300) throw new Error(`timed out with these messages: ${a.texts.chat}`)
    await a.c.clock.advance(1000)
    await a.managers[2]!.quorum.flush()
  }
}

for (const fault of ['fail', 'connecting'] as const)
  test(`a manager that has found the leader sends only the end of its delayed alert (${fault})`, async (t) => {
    const a = await withUnreachableChat(t, fault)
    a.managers[2]!.raft.set(0, [3])
    await advanceUntil(a, () => a.attempts > 0)
    a.elect(1)
    a.faults.clear()
    await advanceUntil(a, () => 'chat' in a.texts)
    t.regex(a.texts.chat![0]!, /^\[RESOLVED:1\].*\nResolved after .* n3 has lost the quorum/)
    t.notRegex(a.texts.chat![0]!, REQUEST_FOR_ACTION)
  })

for (const findsLeader of [true, false])
  test(`a manager that reaches the chat first ${findsLeader ? 'and then the leader asks for no' : 'but no leader asks for'} action`, async (t) => {
    const a = await withUnreachableChat(t)
    a.managers[2]!.raft.set(0, [3])
    await advanceUntil(a, () => a.attempts > 0)
    a.faults.clear()
    await advanceUntil(a, () => 'chat' in a.texts)
    await a.c.clock.advance(10_000)
    if (findsLeader) a.elect(1)
    await advanceUntil(a, () => a.texts.chat!.length > 1)
    await a.c.clock.advance(60_000)
    t.deepEqual(
      a.texts.chat!.map((text) => REQUEST_FOR_ACTION.test(text)),
      [false, !findsLeader],
    )
  })

for (const [state, problems, delayMs, expected] of [
  ['lasts', [REFUSED], 20_000, /- action needed/],
  ['has ended', [], 20_000, /No action needed: this ended.*\nResolved/],
  ['has just ended', [], 0, /No action needed: this ended.*\nResolved/],
  ['needs no operator any more', [{ ...REFUSED, needsOperator: false }], 20_000, /No action needed any more/],
] as const)
  test(`a queued alert whose problem ${state} is sent with the present advice`, async (t) => {
    const a = await withUnreachableChat(t)
    a.problems = [REFUSED]
    await advanceUntil(a, () => a.attempts > 0)
    a.problems = [...problems]
    await a.c.clock.advance(delayMs)
    a.faults.clear()
    await advanceUntil(a, () => 'chat' in a.texts)
    t.regex(a.texts.chat![0]!, expected)
    t.is(REQUEST_FOR_ACTION.test(a.texts.chat![0]!), state === 'lasts')
  })

test('a queued critical alert whose problem has just ended is sent as ended, and is not dropped', async (t) => {
  const a = await withUnreachableChat(t)
  const subject = { type: 'service', name: 'web' } as const
  a.problems = [{ kind: 'tasks_missing', subject, cause: 'is down', remedy: 'wait', isCritical: true }]
  await advanceUntil(a, () => a.attempts > 0)
  a.problems = []
  a.faults.clear()
  await advanceUntil(a, () => 'chat' in a.texts)
  t.regex(a.texts.chat![0]!, /No action needed: this ended.*\nResolved/)
  t.notRegex(a.texts.chat![0]!, /\(critical\)/)
})
