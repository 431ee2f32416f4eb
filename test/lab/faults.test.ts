import test from 'ava'
import {
  addFault,
  declareLinks,
  directions,
  type Fault,
  healBetween,
  type Impairment,
  pruneFaults,
} from '../../src/lab/faults.js'
import { faultRules, queueCommands } from '../../src/lab/links.js'
import { planSpec } from '../../src/lab/plan.js'
import { impairmentTexts, parseImpairment } from '../../src/lab/values.js'
import { tableBatch } from '../../src/overlay/firewall/table-batch.js'

const { hosts } = planSpec({
  name: 'faults',
  subnet: '10.93.57',
  hosts: [
    { name: 'm1', role: 'manager', site: 'a' },
    { name: 'm2', role: 'manager', site: 'a' },
    { name: 'w1', role: 'worker', site: 'b' },
  ],
})

const add = (faults: Fault[], from: string, to: string, impairment: Impairment | null, oneWay = false): Fault[] =>
  addFault(faults, { from: from.split(','), to: to.split(','), oneWay, impairment }, hosts)
const pairs = (faults: Fault[]): string[] => directions(faults, hosts).map((d) => `${d.from}>${d.to}`)

test('a link keeps the properties that are not given, and is gone when all are off', (t) => {
  const faults = add(add([], 'm1', 'w1', { delayMs: 80 }), 'w1', 'm1', { lossPercent: 2 })
  t.like(faults, [{ id: 1, impairment: { delayMs: 80, lossPercent: 2 } }])
  t.deepEqual(add(faults, 'm1', 'w1', { delayMs: 0, lossPercent: 0 }), [])
})

test('a later link overrides a wider one, property by property', (t) => {
  const faults = add(add([], 'a', 'b', { delayMs: 80, mtu: 1400 }), 'm2', 'w1', { delayMs: 0 }, true)
  t.deepEqual(
    directions(faults, hosts).filter((d) => d.to === 'w1'),
    [
      { from: 'm1', to: 'w1', delayMs: 80, mtu: 1400 },
      { from: 'm2', to: 'w1', mtu: 1400 },
    ],
  )
})

test('healing two hosts leaves the rest of a partition of groups', (t) => {
  t.deepEqual(pairs(healBetween(add([], 'a', 'b', null), { from: ['w1'], to: ['m1'] }, hosts)), ['m2>w1', 'w1>m2'])
  t.deepEqual(pairs(healBetween(add([], 'b', 'a', null, true), { from: ['m2'], to: ['w1'] }, hosts)), ['w1>m1'])
})

test('the links of a file replace each other, and faults of commands stay', (t) => {
  const link = (mtu: number) => ({ from: ['a'], to: ['b'], oneWay: false, impairment: { mtu } })
  const faults = declareLinks(add(declareLinks([], [link(1400)], hosts), 'm1', 'm2', null), [link(1300)], hosts)
  t.deepEqual(
    faults.map((f) => f.impairment),
    [{ mtu: 1300 }, null],
  )
  t.deepEqual(pairs(pruneFaults(faults, hosts.slice(0, 2))), ['m1>m2', 'm2>m1'])
})

test('unknown names, and a host on both sides, are refused', (t) => {
  t.throws(() => add([], 'm1', 'w9', null), { message: 'no host or site "w9": use m1, m2, w1, a, b' })
  t.throws(() => add([], 'a', 'm2,w1', null), { message: /host m2 is on both sides/ })
})

test('the rules need no nft program, and a queue holds the packets that are being delayed', (t) => {
  const faults = add(
    add([], 'm1', 'w1', { lossPercent: 0.5, mtu: 1400, delayMs: 900, bitsPerSecond: 12_112_000 }),
    'm1',
    'm2',
    null,
  )
  const all = directions(faults, hosts)
  t.not(tableBatch(faultRules(all)), null)
  t.regex(faultRules(all), /iifname "v-m1" oifname "v-w1" .* mod 1000000 meta mark 0-4999 drop/)
  t.true(
    queueCommands(hosts[2]!, all, hosts).includes('qdisc add dev v-w1 parent 1:b netem limit 1000 delay 900000us 0us'),
  )
  t.deepEqual(queueCommands(hosts[1]!, all, hosts), [])
})

test('values are read with their units, and refused without', (t) => {
  const texts = { delay: '80ms', jitter: '0.5ms', loss: '2%', rate: '1.5mbit', mtu: '1400' }
  t.deepEqual(parseImpairment(texts), { delayMs: 80, jitterMs: 0.5, lossPercent: 2, bitsPerSecond: 1.5e6, mtu: 1400 })
  t.deepEqual(impairmentTexts(parseImpairment(texts)), texts)
  const bad = {
    delay: ['80', '-1ms', '2m', ''],
    loss: ['2', '101%', '0.00001%'],
    rate: ['10', '10mb', '1kbit'],
    mtu: ['9000', '100', '1e3'],
  }
  for (const [key, values] of Object.entries(bad))
    for (const value of values)
      t.throws(() => parseImpairment({ [key]: value }), { message: new RegExp(`^invalid ${key} "${value}": use `) })
})
