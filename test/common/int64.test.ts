import { mock } from 'node:test'
import test from 'ava'
import { ReplicatedMode, RestartPolicy, Ulimit } from '#proto'
import { object } from '../../src/api/body.js'
import { duration64, int64, size64, uint64 } from '../../src/cli/int64-flags.js'
import { systemClock, TIMER_MAX_MS } from '../../src/common/clock.js'
import { goDuration } from '../../src/common/duration.js'
import { parseJson, stringifyJson } from '../../src/common/exact-json.js'
import { addInt64, incrementUint64 } from '../../src/common/int64.js'

const MAX = 2n ** 63n - 1n
const MIN = -(2n ** 63n)
const UNSIGNED_MAX = 2n ** 64n - 1n

test('JSON keeps large integers, and leaves strings and fractions with the same digits alone', (t) => {
  const text = `{"a":[${MAX},${MIN},9007199254740991,9007199254740992],"\\\\":"\\":${MAX}","${MAX}":0.12345678901234566}`
  const value = { a: [MAX, MIN, 2 ** 53 - 1, 2n ** 53n], '\\': `":${MAX}`, [`${MAX}`]: 0.12345678901234566 }
  t.deepEqual(parseJson(text), value)
  t.is(stringifyJson(value), text)
  t.deepEqual(parseJson(stringifyJson(value, null, '\t')), value)
  t.is(parseJson(`${UNSIGNED_MAX}`), UNSIGNED_MAX)
  t.throws(() => parseJson(`{ ${MAX}:1}`), { instanceOf: SyntaxError })
})

test('messages keep large integers', (t) => {
  for (const soft of [-1, 2 ** 53 - 1, 2n ** 53n, 2n ** 53n + 1n, -(2n ** 53n) - 1n, MAX, MIN])
    t.is(Ulimit.decode(Ulimit.encode(Ulimit.create({ soft }))).soft, soft)
  const policy = RestartPolicy.create({ maxAttempts: UNSIGNED_MAX, delay: MAX })
  t.deepEqual(RestartPolicy.decode(RestartPolicy.encode(policy)), policy)
})

test('what earlier versions stored for 2^63-1, and for -1 in unsigned fields, is read within the range of its type', (t) => {
  t.is(Ulimit.decode(Buffer.from('1080808080808080808001', 'hex')).soft, MIN)
  t.is(RestartPolicy.decode(Buffer.from('18ffffffffffffffffff01', 'hex')).maxAttempts, UNSIGNED_MAX)
  const { replicas } = ReplicatedMode.decode(Buffer.from('08ffffffffffffffffff01', 'hex'))
  t.true(BigInt(stringifyJson(replicas)) <= UNSIGNED_MAX)
})

test('a body may have a limit as JavaScript rounds it, but no other number out of range', (t) => {
  const read = (n: string): unknown => object<{ N: unknown }>(parseJson(`{"n":${n}}`), { N: 'int64' }, 'x').N
  t.is(read('9223372036854776000'), MAX)
  t.is(read('-9223372036854776000'), MIN)
  t.is(read('1e18'), 10n ** 18n)
  t.throws(() => read(`${MAX + 1n}`), {
    message: `x.N: expected whole number from ${MIN} to ${MAX}, got number ${MAX + 1n}`,
  })
})

test('flags are exact up to the limit of their type', (t) => {
  t.deepEqual(
    [int64(`${MIN}`), uint64(`${UNSIGNED_MAX}`), size64(`${MAX}`), size64('16p')],
    [MIN, UNSIGNED_MAX, MAX, 2n ** 54n],
  )
  t.is(goDuration(MAX), '2562047h47m16.854775807s')
  t.is(duration64(goDuration(MAX)), MAX)
  t.throws(() => int64(`${MAX + 1n}`), { message: /out of range/ })
  t.throws(() => size64('8192p'), { message: /out of range/ })
  t.throws(() => duration64(`${MAX + 1n}ns`), { message: /invalid duration/ })
})

test('sums stop at the limit, and counters wrap around', (t) => {
  t.deepEqual([addInt64(MAX, MAX), addInt64(MAX, 1n - MAX), incrementUint64(UNSIGNED_MAX)], [MAX, 1, 0])
})

test.serial('timers of more than 25 days fire when they are due', (t) => {
  const fired: string[] = []
  mock.timers.enable({ apis: ['setTimeout', 'setInterval'] })
  try {
    systemClock.after(TIMER_MAX_MS + 10, () => fired.push('after'))
    systemClock.every(TIMER_MAX_MS + 20, () => fired.push('every'))
    const cancelled = systemClock.after(TIMER_MAX_MS + 10, () => fired.push('cancelled'))
    mock.timers.tick(TIMER_MAX_MS)
    cancelled.cancel()
    t.deepEqual(fired, [])
    for (const ms of [20, TIMER_MAX_MS, 20]) mock.timers.tick(ms)
    t.deepEqual(fired, ['after', 'every', 'every'])
  } finally {
    mock.timers.reset()
  }
})
