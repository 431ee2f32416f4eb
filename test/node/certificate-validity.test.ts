import test from 'ava'
import { seededRng } from '../../src/common/index.js'
import type { NodeIdentity } from '../../src/manager/index.js'
import { renewalTime } from '../../src/node/certificate-validity.js'

test('a certificate is renewed at some point between half and four fifths of its life', (t) => {
  const identity = { validFromMs: 1_000, expiresAtMs: 101_000 } as NodeIdentity
  const rng = seededRng(3)
  const times = Array.from({ length: 300 }, () => renewalTime(identity, rng))
  t.true(times.every((x) => x >= 51_000 && x <= 81_000))
  t.true(Math.min(...times) < 55_000 && Math.max(...times) > 77_000, 'nodes do not all come at once')
})
