import test from 'ava'
import { AuditEvent } from '#proto'
import { nullLogger, unavailable } from '../../../src/common/index.js'
import {
  AuditLog,
  appendEntries,
  BATCH_MS,
  ENTRIES_MAX,
  QUEUED_MAX,
  RETRY_MS,
} from '../../../src/manager/audit/audit-log.js'
import { until } from '../../support/until.js'
import { ControlLab } from '../control/lab.js'
import { FakeClock } from '../support/fake-clock.js'

const entry = (i: number): AuditEvent => AuditEvent.create({ id: `e${i}`, timeMs: i, result: 'unknown' })

async function start() {
  const lab = await ControlLab.create()
  const leader = { isPresent: true }
  const call = <T>(local: () => Promise<T>): Promise<T> =>
    leader.isPresent ? local() : Promise.reject(unavailable('noLeader', 'no leader'))
  const modules = {
    store: lab.store,
    clock: new FakeClock(),
    logger: nullLogger,
    link: { call, read: call, leading: true },
    authorise: () => Object.create(null),
    readBarrier: async () => {},
  }
  const stored = () => lab.store.view().list('auditEvent')
  return { lab, leader, modules, stored, clock: modules.clock, log: new AuditLog(modules) }
}

test('the store keeps the latest entries, and a result replaces its entry', async (t) => {
  const { lab, log, clock, stored } = await start()
  await lab.store.update((tx) => {
    for (let i = 0; i < ENTRIES_MAX; i++) tx.create('auditEvent', entry(i))
  })
  await log.commit(entry(ENTRIES_MAX))
  log.enqueue({ ...entry(ENTRIES_MAX), result: 'ok' })
  await clock.advance(BATCH_MS)
  await until('the result is stored', () => stored().at(-1)!.result === 'ok')
  t.is(stored().length, ENTRIES_MAX)
  t.like([stored()[0], stored().at(-1)], [{ id: 'e1' }, { id: `e${ENTRIES_MAX}`, result: 'ok' }])
})

test("large deploys displace their stack's earlier deploys, and not the other entries", async (t) => {
  const { lab, stored } = await start()
  const others = [
    { ...entry(-1), action: 'exec create', stack: 'shop' },
    { ...entry(-2), action: 'service update', stack: 'blog' },
  ]
  await lab.store.update((tx) => appendEntries(tx, others))
  for (let from = 0; from < 12_000; from += 2000) {
    const deploy = Array.from({ length: 2000 }, (_, i) => ({
      ...entry(from + i),
      action: 'service update',
      stack: 'shop',
    }))
    await lab.store.update((tx) => appendEntries(tx, deploy))
  }
  t.is(stored().length, ENTRIES_MAX)
  t.like(stored().slice(0, 3), [{ id: 'e-1' }, { id: 'e-2' }, { id: 'e2002' }])
})

test('without a leader the latest entries wait, and are stored when there is one', async (t) => {
  const { log, clock, leader, stored } = await start()
  leader.isPresent = false
  for (let i = 0; i < QUEUED_MAX + 5; i++) log.enqueue(entry(i))
  await clock.advance(3 * RETRY_MS)
  t.is(stored().length, 0)
  leader.isPresent = true
  await clock.advance(3 * RETRY_MS)
  await until('all are stored', () => stored().length === QUEUED_MAX)
  t.is(stored()[0]!.id, 'e5')
})
