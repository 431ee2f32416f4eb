import test from 'ava'
import { nullLogger } from '../../../src/common/index.js'
import { AutolockReconciler } from '../../../src/manager/keys/index.js'
import type { Store } from '../../../src/manager/store/index.js'
import { until } from '../../support/until.js'

const key = (byte: number): Uint8Array => new Uint8Array(32).fill(byte)

test('unlock keys of the past, which a starting manager reads again, do not get to its disk', async (t) => {
  let unlockKey = key(1)
  const listeners = new Set<(commit: { reset: boolean }) => void>()
  const store = {
    view: () => ({ cluster: () => ({ unlockKey }) }),
    onCommit: (listener: (commit: { reset: boolean }) => void) => {
      listeners.add(listener)
      return () => listeners.delete(listener)
    },
  } as unknown as Store
  const becomes = (next: Uint8Array): void => {
    unlockKey = next
    for (const listener of listeners) listener({ reset: true })
  }
  const used: (Uint8Array | null)[] = []
  const raft = { rotateKek: async (k: Uint8Array | null) => void used.push(k), derivedKey: () => key(9) }
  const reconciler = new AutolockReconciler(store, raft, async () => {}, nullLogger, key(3))
  for (const old of [1, 2, 3]) {
    becomes(key(old))
    await new Promise(setImmediate)
  }
  reconciler.start()
  becomes(key(4))
  await until('the new key is used', () => used.length > 0)
  await reconciler.stop()
  t.deepEqual(used, [key(4)])
  t.deepEqual(reconciler.keys(), [key(4)])
})
