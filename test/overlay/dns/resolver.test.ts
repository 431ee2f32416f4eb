// What shoal-resolver answers, and whom it asks.
import { closeSync, openSync, readFileSync } from 'node:fs'
import { connect } from 'node:net'
import test from 'ava'
import { sandboxLines } from '../../../src/overlay/dns/resolver-protocol.js'
import { loadNetNative, nativeProgram } from '../../../src/overlay/native.js'
import { addressQuery, type DnsHabit, startNameServers } from '../../support/mock-dns.js'
import { isRoot } from '../../support/root.js'
import { running } from '../support/resolver.js'

const root = isRoot ? test : test.skip

const typed = (name: string, type: number): Buffer => {
  const q = addressQuery(name)
  q.writeUInt16BE(type, q.length - 4)
  return q
}
const rcode = (m: Buffer): number => m[3]! & 15
const count = (m: Buffer): number => m.readUInt16BE(6)
/** IPv4 addresses of an answer without names but the question's. */
const ips = (m: Buffer, name: string): string[] =>
  Array.from({ length: count(m) }, (_, i) => {
    const at = 12 + name.length + 2 + 4 + 16 * i
    return m.subarray(at + 12, at + 16).join('.')
  }).sort()

root('names are answered by the first network that knows them, links by the one that has them', async (t) => {
  const r = await running(t, [])
  const of = async (name: string) => ips(await r.ask(addressQuery(name)), name)
  t.deepEqual(await of('web'), ['10.0.0.2', '10.0.0.3'])
  t.deepEqual(await of('WEB'), ['10.0.0.2', '10.0.0.3'])
  t.deepEqual(await of('web.back'), ['10.9.0.9'])
  t.deepEqual(await of('store'), ['10.9.0.4'])
  t.is(count(await r.ask(typed('web', 28))), 1)
  t.is(count(await r.ask(typed('web', 255))), 3)
  const idle = await r.ask(addressQuery('idle'))
  t.deepEqual([rcode(idle), count(idle)], [0, 0], 'ours, without an address just now')
  for (const name of ['idle2', 'unknown', 'web.front.example']) t.is(rcode(await r.ask(addressQuery(name))), 2, name)
  t.is(count(await r.ask(typed('2.0.0.10.in-addr.arpa', 12))), 1)
  t.is(rcode(await r.ask(typed('9.9.9.9.in-addr.arpa', 12))), 2)
  const cut = await r.ask(addressQuery('many'))
  t.true(cut.length <= 512 && (cut[2]! & 2) !== 0, 'by UDP what fits')
  t.is(count(await r.ask(addressQuery('many'), 'tcp')), 100)
  const first = new Set<string>()
  for (let i = 0; i < 30; i++) first.add((await r.ask(addressQuery('web'))).subarray(33, 37).join('.'))
  t.is(first.size, 2, 'the order changes')
  t.is(await r.tell('network\tn2\tBack\nno-name\tdb\n'), 'ok\n')
  t.is(rcode(await r.ask(addressQuery('db'))), 2)
  t.regex(await r.tell('network\tn2\tBack\nfrobnicate\n'), /not understood: frobnicate/)
})

root("a name of the container's stack comes first, on whichever network it is", async (t) => {
  const r = await running(t, [])
  const of = async (name: string) => ips(await r.ask(addressQuery(name)), name)
  const memberships = ['n1', 'n2'].map((network) => ({ network, aliases: {} }))
  const inStack = (stack?: string) => r.tell(`${sandboxLines('c', { memberships, servers: null, stack })}\n`)
  t.is(await r.tell('network\tn2\tBack\nname\tweb@shop\t10.9.0.7\nname\tdb@blog\t10.9.0.8\n'), 'ok\n')
  t.is(await inStack('Shop'), 'ok\n')
  t.deepEqual(await of('web'), ['10.9.0.7'])
  t.deepEqual(await of('web.back'), ['10.9.0.7'])
  t.deepEqual(await of('web.front'), ['10.0.0.2', '10.0.0.3'])
  t.deepEqual(await of('db'), ['10.9.0.4'], 'the stack has no such name')
  t.is(await inStack(), 'ok\n')
  t.deepEqual(await of('web'), ['10.0.0.2', '10.0.0.3'])
})

root(
  'whatever the first server fails with, the next one is asked; that there is no such name is an answer',
  async (t) => {
    const failing: DnsHabit[] = [
      'servfail',
      'refused',
      'notimp',
      'formerr',
      'lame',
      'silent',
      'closed',
      'torn',
      'forged',
    ]
    for (const way of ['udp', 'tcp'] as const)
      for (const habit of failing) {
        const { port, asked } = await startNameServers(t, { '127.0.0.5': 'ok', '127.0.0.2': habit })
        const r = await running(t, ['127.0.0.2', '127.0.0.5'], port)
        const answer = await r.ask(addressQuery('foo.example'), way)
        t.deepEqual([rcode(answer), count(answer), answer.readUInt16BE(0)], [0, 1, 0x1234], `${way} ${habit}`)
        t.true(asked.includes('127.0.0.5') || ['torn', 'forged'].includes(habit))
      }
    const { port, asked } = await startNameServers(t, { '127.0.0.2': 'nxdomain', '127.0.0.5': 'ok' })
    t.is(rcode(await (await running(t, ['127.0.0.2', '127.0.0.5'], port)).ask(addressQuery('foo.example'))), 3)
    t.deepEqual(asked, ['127.0.0.2'])
  },
)

root("a truncated answer by the container's own socket is not final for a client by TCP", async (t) => {
  const { port } = await startNameServers(t, { '127.0.0.4': 'cut' })
  const r = await running(t, [], port)
  const servers = [true, false].map((home) => ({ address: '127.0.0.4', home }))
  const fd = await loadNetNative().netSocket(null, { protocol: 'udp', address: '127.0.0.1', port: 0 })
  t.is(await r.tell(`${sandboxLines('c', { memberships: [], servers })}\nsockets\t-\t-\t0\t-\n`, [fd]), 'ok\n')
  closeSync(fd)
  const whole = await r.ask(addressQuery('foo.example'), 'tcp')
  t.deepEqual([whole[2]! & 2, count(whole)], [0, 1])
})

root('where all servers refuse, the first refusal is handed on; a silent one is asked last from then on', async (t) => {
  const { port, asked } = await startNameServers(t, {
    '127.0.0.2': 'refused',
    '127.0.0.3': 'servfail',
    '127.0.0.4': 'cut',
    '127.0.0.5': 'silent',
    '127.0.0.6': 'ok',
  })
  const query = addressQuery('foo.example')
  t.is(rcode(await (await running(t, ['127.0.0.2', '127.0.0.3'], port)).ask(query)), 5)
  const cut = await running(t, ['127.0.0.4'], port)
  t.is((await cut.ask(query))[2]! & 2, 2)
  t.is(count(await cut.ask(query, 'tcp')), 1)
  const r = await running(t, ['127.0.0.5', '127.0.0.6'], port)
  asked.length = 0
  t.is(rcode(await r.ask(query)), 0)
  // A slow answer causes a retransmission to the silent server, which reads it during this local query.
  await r.ask(addressQuery('web'))
  t.deepEqual([...new Set(asked.splice(0))], ['127.0.0.5', '127.0.0.6'])
  t.is(rcode(await r.ask(query)), 0)
  t.is(asked[0], '127.0.0.6')
  t.is(rcode(await (await running(t, ['127.0.0.5'], port)).ask(query)), 2)
})

root('a client that does not read its answers gets no more until it does, and costs no memory', async (t) => {
  const r = await running(t, [])
  const questions = 20_000
  const one = addressQuery('many')
  const framed = Buffer.concat([Buffer.from([one.length >> 8, one.length & 255]), one])
  const socket = connect(r.port, '127.0.0.1')
  socket.pause()
  socket.write(Buffer.concat(Array(questions).fill(framed)))
  // Each of these gives the other one a turn.
  for (let i = 0; i < 100; i++) await r.ask(addressQuery('web'))
  const kib = Number(/VmRSS:\s+(\d+)/.exec(readFileSync(`/proc/${r.pid}/status`, 'utf8'))![1])
  t.true(kib < 4096, `${kib} KiB`)
  const size = (await r.ask(one, 'tcp')).length + 2
  let got = 0
  await new Promise<void>((resolve, reject) => {
    socket.on('error', reject)
    socket.on('close', () => reject(new Error(`closed after ${got} bytes`)))
    socket.on('data', (d) => {
      got += d.length
      if (got === questions * size) resolve()
    })
    socket.resume()
  })
  socket.removeAllListeners('close').destroy()
  t.is(got, questions * size)
})

root('a newer version takes over with all that it has', async (t) => {
  const r = await running(t, [])
  const program = openSync(nativeProgram('shoal-resolver'), 'r')
  t.is(await r.tell('become\t0\n', [program]), 'ok\n')
  closeSync(program)
  t.deepEqual(ips(await r.ask(addressQuery('store')), 'store'), ['10.9.0.4'])
  t.regex(await r.tell('list\n'), new RegExp(`^program\t${r.pid}\t.*\nbox\tc\n$`))
})
