import test from 'ava'
import { seededRng } from '../../src/common/index.js'
import { fuzzParsers } from './parsers.js'

// The clock's timers keep no process alive.
const alive = setInterval(() => {}, 1000)
test.after.always(() => clearInterval(alive))

test('untrusted input is accepted or rejected, and causes no internal error', async (t) => {
  t.timeout(240_000)
  const inputs = (reader: string): number =>
    reader === 'layer archives' ? 60 : reader === 'join requests' ? 200 : 1500
  t.deepEqual(await fuzzParsers({ inputs, rng: seededRng(11), log: (line) => t.log(line) }), [])
})
