// Connections to virtual addresses that begin at a backend: which the kernel is told of, and what a program notices.
import { execFile } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import test from 'ava'
import { nullLogger, systemClock } from '../../../src/common/index.js'
import { Connects } from '../../../src/overlay/balancer/connects.js'
import type { BalancedService } from '../../../src/overlay/balancer/container-table.js'
import { changedList, serviceList } from '../../../src/overlay/balancer/service-list.js'
import { loadNetNative, type NativeConnects } from '../../../src/overlay/native.js'
import { whyNoLab } from '../support/lab.js'

const reason = await whyNoLab()
if (reason) console.log(`skipped: ${reason}`)
const run = reason ? test.skip : test

/** A kernel that keeps what it is told: "TABLE ADDRESS" → backends, and the tables of namespaces. */
function fakeKernel() {
  const services = new Map<string, readonly string[]>()
  const tables = new Map<string, number>()
  const kernel: NativeConnects = {
    async use(netns, table) {
      if (table === 0) tables.delete(netns)
      else tables.set(netns, table)
    },
    async set(table, text) {
      for (const [address, before, backends] of JSON.parse(text) as [string, number, string[]][]) {
        const key = `${table} ${address}`
        if ((services.get(key)?.length ?? 0) !== before) throw new Error(`${key} did not have ${before} backends`)
        if (backends.length > 0) services.set(key, backends)
        else services.delete(key)
      }
    },
    async close() {},
  }
  /** What a container's connections find. */
  const seenBy = (netns: string): Record<string, readonly string[]> =>
    Object.fromEntries(
      [...services].flatMap(([key, backends]) => {
        const [table, address] = key.split(' ')
        return Number(table) === tables.get(netns) ? [[address, backends]] : []
      }),
    )
  return {
    services,
    seenBy,
    connects: new Connects({ native: { netConnects: async () => kernel }, clock: systemClock, log: nullLogger }),
  }
}

const web = (...backends: string[]): BalancedService => ({ virtualIp: '10.0.1.2', backends })
const api = (...backends: string[]): BalancedService => ({ virtualIp: '10.0.2.2', backends })

test('the kernel has what the lists say, for each container what its networks have, and nothing of networks without any', async (t) => {
  const k = fakeKernel()
  const one = serviceList([web('10.0.1.3'), { virtualIp: '10.0.1.9', backends: ['10.0.1.8'], affinity: true }])
  const two = serviceList([api('10.0.2.3', '10.0.2.4')])
  await k.connects.follow('a', ['one'], [one])
  await k.connects.follow('b', ['one', 'two'], [one, two])
  await k.connects.follow('c', ['three'], [serviceList([])])
  await k.connects.settled()
  t.deepEqual(k.seenBy('a'), { '10.0.1.2': ['10.0.1.3'] }, 'clients that keep to a backend are led by the rules')
  t.deepEqual(k.seenBy('b'), { '10.0.1.2': ['10.0.1.3'], '10.0.2.2': ['10.0.2.3', '10.0.2.4'] })
  t.deepEqual(k.seenBy('c'), {})

  const next = changedList(one, ['10.0.1.2'], [web('10.0.1.5', '10.0.1.6')])!
  await Promise.all([k.connects.follow('a', ['one'], [next]), k.connects.follow('b', ['one', 'two'], [next, two])])
  t.deepEqual(k.seenBy('a'), { '10.0.1.2': ['10.0.1.5', '10.0.1.6'] })
  t.deepEqual(k.seenBy('b')['10.0.1.2'], ['10.0.1.5', '10.0.1.6'])
  const anew = serviceList([{ virtualIp: '10.0.1.4', backends: ['10.0.1.5'] }])
  await k.connects.follow('a', ['one'], [anew])
  t.deepEqual(k.seenBy('a'), { '10.0.1.4': ['10.0.1.5'] })
  await k.connects.follow('a', ['one'], [changedList(anew, ['10.0.1.4'], [])!])
  t.deepEqual(k.seenBy('a'), {})

  await k.connects.follow('b', [], [])
  k.connects.drop('a')
  await k.connects.settled()
  t.is(k.services.size, 0)
})

run(
  'a program reaches a backend by the virtual address, and sees that as its peer; other namespaces do not',
  async (t) => {
    const native = loadNetNative()
    const connects = (await native.netConnects())!
    const dir = mkdtempSync(join(tmpdir(), 'connects-'))
    t.teardown(() => {
      connects.close()
      rmSync(dir, { recursive: true })
    })
    const [own, other] = ['own', 'other'].map((n) => join(dir, n)) as [string, string]
    for (const netns of [own, other]) {
      await native.netnsCreate(netns, {})
      t.teardown(() => native.netnsDelete(netns))
    }
    await connects.use(own, 5)
    await connects.set(
      5,
      JSON.stringify([
        ['10.0.1.2', 0, ['127.0.0.2', '127.0.0.3']],
        ['fd00::2', 0, ['::1']],
      ]),
    )

    // By both families, and by IPv4 on a socket of IPv6; then a socket that is used a second time by another name.
    const program = `
    const { createServer, connect } = require('node:net')
    const heard = new Set()
    const server = createServer((s) => heard.add(s.localAddress))
    const to = (host) => new Promise((resolve) => {
      const s = connect({ host, port: server.address().port })
      s.on('connect', () => { resolve(s.remoteAddress); s.destroy() }).on('error', (e) => resolve(e.code))
    })
    server.listen(0, '::', async () => {
      const peers = new Set()
      for (let i = 0; i < 64; i++) peers.add(await to('10.0.1.2'))
      for (const host of ['::ffff:10.0.1.2', 'fd00::2', '127.0.0.9']) peers.add(await to(host))
      console.log(JSON.stringify([[...peers], [...heard].sort()]))
      process.exit()
    })`
    const seen = async (netns: string): Promise<unknown> => {
      const args = [`--net=${netns}`, process.execPath, '-e', program]
      return JSON.parse((await promisify(execFile)('nsenter', args)).stdout)
    }
    t.deepEqual(await seen(own), [
      ['10.0.1.2', '::ffff:10.0.1.2', 'fd00::2', '127.0.0.9'],
      ['::1', '::ffff:127.0.0.2', '::ffff:127.0.0.3', '::ffff:127.0.0.9'],
    ])
    t.deepEqual(await seen(other), [['ENETUNREACH', '127.0.0.9'], ['::ffff:127.0.0.9']])
    await connects.set(5, JSON.stringify([['10.0.1.2', 2, []]]))
    t.deepEqual(((await seen(own)) as unknown[])[1], ['::1', '::ffff:127.0.0.9'])
  },
)
