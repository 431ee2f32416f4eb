import test from 'ava'
import { seededRng, systemClock } from '../../src/common/index.js'
import type { NodeIdentity } from '../../src/manager/index.js'
import { CertificateValidity, renewalTime } from '../../src/node/certificate-validity.js'

test('a certificate is renewed at some point between half and four fifths of its life', (t) => {
  const identity = { validFromMs: 1_000, expiresAtMs: 101_000 } as NodeIdentity
  const rng = seededRng(3)
  const times = Array.from({ length: 300 }, () => renewalTime(identity, rng))
  t.true(times.every((x) => x >= 51_000 && x <= 81_000))
  t.true(Math.min(...times) < 55_000 && Math.max(...times) > 77_000, 'nodes do not all come at once')
})

test('a worker says when its manager belongs to another swarm, until one accepts it', async (t) => {
  const identity = {
    role: 'worker',
    ca: 'OLD ROOT\nNEW ROOT\n',
    validFromMs: 0,
    expiresAtMs: Number.MAX_SAFE_INTEGER,
  } as NodeIdentity
  const asked = async (root: string): Promise<CertificateValidity> => {
    const validity = new CertificateValidity(systemClock, async (address) => ({
      address,
      nowMs: systemClock.now(),
      root,
    }))
    await validity.queryManagerClock(['10.0.0.1:2377'])
    return validity
  }
  t.is((await asked('NEW ROOT\n')).diagnose(identity), '')
  const foreign = await asked('OTHER ROOT\n')
  t.regex(foreign.diagnose(identity), /^the manager at 10\.0\.0\.1:2377 .* another swarm.* leave --force/)
  t.is(foreign.diagnose({ ...identity, role: 'manager' }), '')
  foreign.reset()
  t.is(foreign.diagnose(identity), '')
})
