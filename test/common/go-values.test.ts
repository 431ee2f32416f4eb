// Property tests against the documented behaviour of Go's time, net/netip and archive/tar, and of docker/go-units.

import { BlockList, isIP } from 'node:net'
import test, { type ExecutionContext } from 'ava'
import { extract } from 'tar-stream'
import { ServiceSpec } from '#proto'
import { duration, size } from '../../src/cli/command.js'
import {
  binarySize,
  goDuration,
  humanSize,
  parseDuration,
  parseNonNegativeDuration,
  parseSize,
  seededRng,
  tarHeader,
  volumeSizeBytes,
} from '../../src/common/index.js'
import { contains, formatCidr, formatIp, lastOf, parseCidr, parseIp } from '../../src/common/ip.js'
import { malformedLabels } from '../../src/common/rules/known-labels.js'
import { parseUserTimeMs } from '../../src/common/user-time.js'
import { jobTimeoutMs } from '../../src/manager/objects/index.js'
import { testSeed } from '../support/seed.js'

const SEED = testSeed()

/** Checks a property 500 times. `below(n)` returns a seeded integer from 0 to n - 1. */
function property(title: string, check: (t: ExecutionContext, below: (n: number) => number) => void): void {
  test(`${title} (seed ${SEED})`, (t) => {
    const rng = seededRng(SEED)
    const below = (n: number): number => Math.floor(rng.random() * n)
    for (let i = 0; i < 500; i++) check(t, below)
  })
}

test('durations follow the grammar of time.ParseDuration', (t) => {
  const valid = { '0': 0, '-0': 0, '.5s': 5e8, '5.s': 5e9, '+1m': 60e9, '-1.5h': -5400e9, '1μs1µs1us': 3e3, '1.9ns': 1 }
  for (const [text, nanos] of Object.entries(valid)) t.is(parseDuration(text), nanos, text)
  for (const text of ['', '-', '5', '.s', 's', '1day', '1 s', '1s ', '1h-1m', '1e3s', '1constructor', '2562048h'])
    t.is(parseDuration(text), null, text)
  t.is(parseNonNegativeDuration('-1s'), null)
  t.deepEqual([60e9 + 1, 3600e9, 10e9, -1500].map(goDuration), ['1m0.000000001s', '1h0m0s', '10s', '-1.5µs'])
})

property('a formatted duration parses to the same value', (t, below) => {
  const nanos = (below(1e6) * 10 ** below(10) + below(3) + 1) * (below(2) ? 1 : -1)
  t.is(parseDuration(goDuration(nanos)), nanos)
})

property('a duration is the sum of its parts, in any order', (t, below) => {
  const [h, ms, s] = [below(1000), below(1e6), below(1e4)]
  t.is(parseDuration(`${ms}ms${h}h${s}.25s`), h * 3600e9 + ms * 1e6 + s * 1e9 + 25e7)
})

property('min, d, w and y are multiples of the units of Go, alone and in a sum', (t, below) => {
  const [n, s] = [below(200), below(1e4)]
  for (const [unit, minutes] of Object.entries({ min: 1, d: 1440, w: 7 * 1440, y: 365 * 1440 })) {
    t.is(parseDuration(`${n}${unit}`), parseDuration(`${n * minutes}m`))
    t.is(parseDuration(`-0.5${unit}${s}s`), -(minutes * 30 + s) * 1e9)
    for (const bad of [unit, `${n} ${unit}`, `${n}${unit}s`, `${n}${unit}${s + 1}`]) t.is(parseDuration(bad), null, bad)
  }
})

property('a flag, a label and a time read the same text alike', (t, below) => {
  const time = `${1 + below(50)}${['s', 'm', 'min', 'h', 'd', 'w'][below(6)]}`
  const nanos = parseDuration(time)!
  t.is(duration(time), nanos)
  t.is(parseUserTimeMs(time, 0), -nanos / 1e6)
  t.is(
    jobTimeoutMs(ServiceSpec.create({ annotations: { name: '', labels: { 'shoal.job.timeout': time } } })),
    nanos / 1e6,
  )
  const bytes = `${1 + below(500)}${['g', 'GB', 'Gi', ' GiB'][below(4)]}`
  t.is(size(bytes), parseSize(bytes)!)
  t.is(volumeSizeBytes({ 'shoal.size': bytes }), parseSize(bytes)!)
  t.deepEqual(malformedLabels({ 'shoal.size': bytes, 'shoal.standby': time }, 'volume'), [])
})

property('sizes are binary with any suffix and case, as in RAMInBytes', (t, below) => {
  const [n, power] = [below(7), 1 + below(5)]
  const text = `${n || ''}.5${below(2) ? ' ' : ''}${'bkmgtp'[power]}${['', 'b', 'i', 'ib'][below(4)]}`
  t.is(parseSize(below(2) ? text.toUpperCase() : text), (n + 0.5) * 1024 ** power)
  for (const bad of [`-${text}`, `${text}x`, `${n}bb`, `${n}i`, `${n}bi`, `${n},5g`, '']) t.is(parseSize(bad), null)
})

property('formatted sizes have four significant digits', (t, below) => {
  const bytes = (1 + below(1e6)) * 10 ** below(9)
  t.true(Math.abs(parseSize(binarySize(bytes))! / bytes - 1) <= 0.001)
  const [, n, unit] = /^([\d.]+)([kMGT]?)B$/.exec(humanSize(bytes))!
  t.true(Math.abs((Number(n) * 1000 ** ['', 'k', 'M', 'G', 'T'].indexOf(unit!)) / bytes - 1) <= 0.001)
})

property('addresses have the canonical form of RFC 5952, and subnets agree with node:net', (t, below) => {
  const isV4 = below(2) === 0
  const text = isV4
    ? Array.from({ length: 4 }, () => below(256)).join('.')
    : Array.from({ length: 8 }, (_, i) => (i > 0 && below(2) ? 0 : 1 + below(65535)).toString(16)).join(':')
  const ip = parseIp(text)!
  t.is(formatIp(ip), isV4 ? text : new URL(`http://[${text}]`).hostname.slice(1, -1))
  t.deepEqual(parseIp(formatIp(ip)), ip)
  const damaged = text.slice(0, below(text.length)) + text.slice(below(text.length))
  t.is(parseIp(damaged) !== null, isIP(damaged) !== 0, damaged)

  const cidr = parseCidr(`${text}/${below(ip.bits + 1)}`)!
  t.is(parseCidr(formatCidr(cidr))!.base, cidr.base)
  const family = isV4 ? 'ipv4' : 'ipv6'
  const reference = new BlockList()
  reference.addSubnet(text, cidr.prefix, family)
  for (const value of [cidr.base - 1n, cidr.base, lastOf(cidr), lastOf(cidr) + 1n]) {
    const other = { bits: ip.bits, value: BigInt.asUintN(ip.bits, value) }
    t.is(contains(cidr, other), reference.check(formatIp(other), family))
  }
})

test('tar-stream reads the headers, also with sizes above the octal limit', async (t) => {
  for (const size of [0, SEED, 8 ** 11 - 1, 8 ** 11, 2 ** 40 + SEED]) {
    const reader = extract().on('error', () => {})
    const header = await new Promise((resolve) => {
      reader.once('entry', (h, body) => {
        body.on('error', () => {})
        resolve(h)
      })
      reader.write(tarHeader('a/b', size, false, SEED))
    })
    t.like(header, { name: 'a/b', size, mode: 0o644, type: 'file', mtime: new Date(SEED * 1000) })
    reader.destroy()
  }
})
