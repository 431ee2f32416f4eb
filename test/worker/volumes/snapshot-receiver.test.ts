import { Readable } from 'node:stream'
import test from 'ava'
import { Volume } from '#proto'
import { conflict, nullLogger, unavailable } from '../../../src/common/index.js'
import type { Confirmation, IncomingSnapshot } from '../../../src/runtime/volume/standby-contract.js'
import { type ReceiverModules, SnapshotReceiver } from '../../../src/worker/volumes/standby/receiver.js'
import { SNAPSHOT_BURST, SNAPSHOT_SPACING_MS, SnapshotSpacing } from '../../../src/worker/volumes/standby/spacing.js'
import type { SnapshotRequest, SnapshotTransport } from '../../../src/worker/volumes/standby/transport.js'
import { FakeClock } from '../../manager/support/fake-clock.js'

test('a refusal by the home ends when the first copy begins, but a failure of that copy stays', async (t) => {
  const clock = new FakeClock()
  let requests = 0
  const request: SnapshotTransport['request'] = async (_volume, _request, store) => {
    if (requests++ === 0) throw unavailable('unknownStandby', 'the home does not know this node as its standby')
    await store({ id: 'first' } as never, Readable.from([]))
    return null
  }
  const receive = async (): Promise<void> => {
    await clock.sleep(60_000)
    throw unavailable('connectionLost', 'lost the connection')
  }
  const volume = { ...Volume.create(), spec: { annotations: { name: 'data', labels: {} } }, standby: { copyId: 'c' } }
  const receiver = new SnapshotReceiver(
    volume as Volume,
    {
      ...{ clock, logger: nullLogger, snapshotTransport: { request }, onStatus() {}, onStored() {} },
      copies: { snapshots: { newest: () => null, receive } },
    } as unknown as ReceiverModules,
  )
  const codes = []
  for (const ms of [1, 30_000, 60_000]) {
    await clock.advance(ms)
    codes.push(receiver.error?.code)
  }
  t.deepEqual(codes, ['unknownStandby', undefined, 'connectionLost'])
})

/** A receiver with a snapshot, whose home answers within 10 ms. A barrier always waits. */
async function withHome(home: { hasChanges: boolean; error?: string; bytes?: number; spareBytes?: number }) {
  const clock = new FakeClock()
  const seen = { snapshots: 0, requests: [] as SnapshotRequest[], confirmations: [] as Confirmation[] }
  const request: SnapshotTransport['request'] = async (_volume, sent, store) => {
    seen.requests.push(sent)
    await clock.sleep(10)
    if (!home.hasChanges) return { isUnchanged: true, sizeBytes: 1 }
    if (sent.mode === 'check') return { isUnchanged: false }
    if (home.error && sent.keepsHoles) throw conflict('receiveFailed', home.error)
    const header = { id: 'next', isIncremental: true, spareBytes: home.spareBytes ?? 1e9 }
    await store(header as never, Readable.from([{ length: home.bytes ?? 1000 }]))
    return null
  }
  const snapshots = {
    newest: () => ({ id: 'last', sealedBy: '', requestedMs: 0 }),
    pointIds: async () => [],
    async receive(_copyId: string, { stream }: IncomingSnapshot) {
      await Array.fromAsync(stream)
      seen.snapshots++
    },
    confirm: async (_copyId: string, _id: string, given: Confirmation) => void seen.confirmations.push(given),
  }
  const labels = { 'shoal.standby': '10s' }
  const volume = { ...Volume.create(), spec: { annotations: { name: 'data', labels } }, standby: { copyId: 'c' } }
  const receiver: SnapshotReceiver = new SnapshotReceiver(
    volume as unknown as Volume,
    {
      ...{ clock, logger: nullLogger, snapshotTransport: { request }, copies: { snapshots } },
      ...{ onStatus() {}, onStored: () => receiver.requestSoon() },
    } as unknown as ReceiverModules,
  )
  await clock.advance(6000)
  return { clock, seen }
}

test('after a burst, a home takes snapshots at the limited rate', async (t) => {
  const { seen } = await withHome({ hasChanges: true })
  const limit = SNAPSHOT_BURST + 6000 / SNAPSHOT_SPACING_MS
  t.true(seen.snapshots > limit - 2 && seen.snapshots <= limit, `${seen.snapshots} snapshots`)
})

test('slow snapshots follow each other at a longer interval, which has a limit', (t) => {
  const intervalOf = (durationMs: number) => {
    const spacing = new SnapshotSpacing()
    let [requestedMs, intervalMs] = [0, 0]
    for (let i = 0; i < 200; i++) {
      spacing.take(requestedMs, requestedMs + durationMs)
      intervalMs = durationMs + spacing.delayMs(requestedMs + durationMs)
      requestedMs += intervalMs
    }
    return intervalMs
  }
  t.deepEqual([20, 125, 300, 900].map(intervalOf), [333, 375, 430, 900])
})

test('an unchanged volume answers barriers at once, also at the limit, and only the interval causes a write', async (t) => {
  const home = { hasChanges: true }
  const { clock, seen } = await withHome(home)
  const count = seen.snapshots
  while (seen.snapshots === count) await clock.advance(1)
  home.hasChanges = false
  await clock.advance(15)
  t.deepEqual([seen.requests.at(-2)!.mode, seen.confirmations.length], ['check', 1])
  await clock.advance(10_500)
  t.true(seen.confirmations.length > 1000)
  t.deepEqual([seen.snapshots, seen.confirmations.filter(({ isDurable }) => isDurable).length], [count + 1, 1])
})

test('replaced snapshots are deleted every 2.5 s, or sooner if they are large or the volume is nearly full', async (t) => {
  const deletions = async (home: { bytes?: number; spareBytes?: number }): Promise<number> => {
    const { seen } = await withHome({ hasChanges: true, ...home })
    return seen.requests.filter(({ mode, keepsOlder }) => mode !== 'check' && !keepsOlder).length
  }
  t.is(await deletions({}), 3)
  for (const home of [{ bytes: 20e6 }, { spareBytes: -1 }]) t.true((await deletions(home)) > 10)
})

test('a standby that cannot clone a hole asks for zeros', async (t) => {
  const error = 'btrfs failed: ERROR: failed to clone extents to _data/file: Invalid argument'
  const { seen } = await withHome({ hasChanges: true, error })
  t.deepEqual(
    seen.requests.slice(0, 3).map(({ keepsHoles, parentId }) => [keepsHoles, parentId]),
    [true, false, false].map((keepsHoles) => [keepsHoles, 'last']),
  )
})
