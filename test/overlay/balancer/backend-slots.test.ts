import test from 'ava'
import { slotsOf } from '../../../src/overlay/balancer/backend-slots.js'

test('with affinity a backend that goes takes only its own clients along, and the others have even shares', (t) => {
  const backends = Array.from({ length: 8 }, (_, i) => `10.0.1.${i + 2}`)
  const before = slotsOf(backends, true)
  const after = slotsOf(backends.slice(1), true)
  t.is(before.chain, after.chain)
  for (const [i, b] of before.backends.entries()) if (b !== backends[0]) t.is(after.backends[i], b)
  for (const b of backends) {
    const share = before.backends.filter((x) => x === b).length
    t.true(share >= 16 && share <= 56, `${b} has ${share} of 256`)
  }
  t.deepEqual(slotsOf([], true), { chain: '', backends: [] })
  t.deepEqual(slotsOf(backends.slice(0, 2)), { chain: 'lb2', backends: backends.slice(0, 2) })
})
