// shoal-resolver by itself: its sockets are on loopback, and so are the name servers that it asks.
import { createSocket } from 'node:dgram'
import { closeSync, mkdtempSync, rmSync } from 'node:fs'
import { connect } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { ExecutionContext } from 'ava'
import { NameTableBuilder } from '../../../src/overlay/dns/name-table.js'
import { sandboxLines, tableLines } from '../../../src/overlay/dns/resolver-protocol.js'
import { loadNetNative, nativeProgram } from '../../../src/overlay/native.js'
import { freePort } from '../../support/free-port.js'

const native = loadNetNative()
/** With each name server: as long as it can be without the question being sent again, for busy machines. */
const TIMEOUT_MS = 900

export interface Running {
  readonly pid: number
  /** Of its sockets on 127.0.0.1. */
  readonly port: number
  tell(text: string, fds?: readonly number[]): Promise<string>
  ask(query: Uint8Array, way?: 'udp' | 'tcp'): Promise<Buffer>
}

/** One container on the networks `front` and `back`, who asks `servers`. */
export async function running(
  t: ExecutionContext,
  servers: readonly string[],
  port = 1,
  timeoutMs = TIMEOUT_MS,
): Promise<Running> {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-dns-'))
  const path = join(dir, 'resolver.sock')
  const listener = await native.localListen(path)
  const { pid, stdinFd } = await native.netRelay(nativeProgram('shoal-resolver'), ['3', path], [listener])
  t.teardown(async () => {
    rmSync(dir, { recursive: true })
    await native.pidfdWait(pid, 0) // it ends with its socket's file
  })
  const at = await freePort()
  const udp = await native.netSocket(null, { protocol: 'udp', address: '127.0.0.1', port: at })
  const tcp = await native.netSocket(null, { protocol: 'tcp', address: '127.0.0.1', port: at, listen: true })
  const tell = (text: string, fds: readonly number[] = []) => native.localRequest(path, text, fds)
  const front = new NameTableBuilder('front')
  for (const a of ['10.0.0.2', '10.0.0.3', 'fd00::2']) front.add('Web', a)
  front.declare('idle')
  front.reverse('10.0.0.2', 'web')
  const back = new NameTableBuilder('Back')
  back.add('web', '10.9.0.9')
  back.add('db', '10.9.0.4')
  for (let i = 0; i < 100; i++) back.add('many', `10.9.1.${i}`)
  const box = sandboxLines('c', {
    memberships: [
      { network: 'n1', aliases: {} },
      { network: 'n2', aliases: { store: 'db', idle2: 'nobody' } },
    ],
    servers: servers.map((address) => ({ address, home: false })),
  }).split('\n')
  const text = [
    `options\t2\t128\t${timeoutMs}\t${port}\t/dev/null`,
    ...tableLines('n1', front.build(), null).text,
    ...tableLines('n2', back.build(), null).text,
    box[0],
    'sockets\t0\t1\t-\t-',
    ...box.slice(1),
  ]
  t.is(await tell(`${text.join('\n')}\n`, [udp, tcp]), 'ok\n')
  for (const fd of [udp, tcp, listener, stdinFd]) closeSync(fd)
  return { pid, port: at, tell, ask: (query, way = 'udp') => (way === 'udp' ? byUdp(query, at) : byTcp(query, at)) }
}

function byUdp(query: Uint8Array, port: number): Promise<Buffer> {
  return new Promise((resolve) => {
    const socket = createSocket('udp4')
    socket.on('message', (m) => {
      socket.close()
      resolve(m)
    })
    socket.send(query, port, '127.0.0.1')
  })
}

function byTcp(query: Uint8Array, port: number): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    const socket = connect(port, '127.0.0.1')
    let got = Buffer.alloc(0)
    socket.on('error', reject)
    socket.on('data', (d: Buffer) => {
      got = Buffer.concat([got, d])
      if (got.length < 2 || got.length < got.readUInt16BE(0) + 2) return
      socket.destroy()
      resolve(got.subarray(2))
    })
    socket.write(Buffer.concat([Buffer.from([query.length >> 8, query.length & 255]), query]))
  })
}
