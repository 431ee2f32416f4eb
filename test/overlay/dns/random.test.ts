// Containers and name servers may send shoal-resolver anything. DNS_RANDOM_SEED and DNS_RANDOM_COUNT change what and how much.

import { createSocket, type Socket } from 'node:dgram'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import test from 'ava'
import { seededRng } from '../../../src/common/index.js'
import { addressQuery } from '../../support/mock-dns.js'
import { mutate } from '../../support/mutate.js'
import { isRoot } from '../../support/root.js'
import { testSeed } from '../../support/seed.js'
import { until } from '../../support/until.js'
import { running } from '../support/resolver.js'

const seed = Number(process.env.DNS_RANDOM_SEED ?? testSeed())
const count = Number(process.env.DNS_RANDOM_COUNT ?? 1000)
/** Fewer than a container may have under way. */
const AT_ONCE = 100
const root = isRoot ? test : test.skip

const QUERIES = [
  addressQuery('web.front'),
  addressQuery('2.0.0.10.in-addr.arpa'),
  // With EDNS (RFC 6891).
  Buffer.concat([addressQuery('many').fill(1, 11, 12), Buffer.from('0000291000000000000000', 'hex')]),
]

async function bound(t: { teardown(fn: () => void): void }): Promise<Socket> {
  const socket = createSocket('udp4').bind(0, '127.0.0.1')
  await once(socket, 'listening')
  t.teardown(() => void socket.close())
  return socket
}

const memoryOf = (pid: number): number => Number(/VmRSS:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))![1])

root('questions and answers of any kind neither end nor stop it', async (t) => {
  t.timeout(3_600_000)
  const rng = seededRng(seed)
  const server = await bound(t)
  server.on('message', (query, from) => {
    const whole = Buffer.concat([query, Buffer.from('c00c00010001000000050004c0000207', 'hex')])
    whole.set([0x81, 0x80, 0, 1, 0, 1], 2)
    const answer = mutate(rng, [whole]).subarray(0, 60_000)
    // Most are about this question: others are thrown away at once.
    if (rng.random() < 0.8 && answer.length > 2) answer.set(query.subarray(0, 2))
    server.send(answer, from.port, from.address)
  })
  // Many answers are none: they are not waited for.
  const r = await running(t, ['127.0.0.1'], server.address().port, 100)
  const client = await bound(t)
  let answered = 0
  client.on('message', () => answered++)
  const before = memoryOf(r.pid)
  for (let sent = 0; sent < count; sent += AT_ONCE) {
    for (let i = 0; i < AT_ONCE; i++) {
      const isOutside = i % 2 === 0
      const query = isOutside ? addressQuery(`outside${i}.example`, sent + i) : mutate(rng, QUERIES).subarray(0, 60_000)
      client.send(query, r.port, '127.0.0.1')
    }
    // The resolver has read the earlier queries when it answers this one.
    await r.ask(addressQuery('last.example'))
    t.is((await r.ask(addressQuery('web')))[3]! & 15, 0)
  }
  // A query with an invalid upstream response is answered only after its timeout.
  await until(`at least ${count / 2} queries are answered`, () => answered >= count / 2)
  const grown = memoryOf(r.pid) - before
  t.true(grown < 4096, `${grown} KiB more after ${count} messages`)
})
