/** Name servers on loopback that fail in the ways in which servers fail. */
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { createServer } from 'node:net'
import type { ExecutionContext } from 'ava'
import { freePort } from './free-port.js'

/**
 * `ok` has an address for every name. `lame` only points elsewhere, `cut` answers by TCP alone, `closed` is not there, `silent` takes the
 * question and says nothing. By UDP alone, `torn` leaves out the end of its answer, and `forged` answers under another id.
 */
export type DnsHabit =
  | 'ok'
  | 'nxdomain'
  | 'servfail'
  | 'refused'
  | 'notimp'
  | 'formerr'
  | 'lame'
  | 'cut'
  | 'silent'
  | 'closed'
  | 'torn'
  | 'forged'

const RCODES: Partial<Record<DnsHabit, number>> = { formerr: 1, servfail: 2, nxdomain: 3, notimp: 4, refused: 5 }

function answer(query: Buffer, habit: DnsHabit, way: 'udp' | 'tcp'): Buffer {
  const rcode = RCODES[habit] ?? 0
  const isCut = habit === 'cut' && way === 'udp'
  const hasAddress = rcode === 0 && habit !== 'lame' && !isCut
  const flags = [0x81 | (isCut ? 2 : 0), (habit === 'lame' ? 0 : 0x80) | rcode]
  const head = Buffer.from([query[0]!, query[1]!, ...flags, 0, 1, 0, hasAddress ? 1 : 0, 0, 0, 0, 0])
  const address = Buffer.from('c00c00010001000000050004c0000207', 'hex')
  const whole = Buffer.concat([head, query.subarray(12), ...(hasAddress ? [address] : [])])
  if (way === 'udp' && habit === 'forged') whole[0]! ^= 0xff
  return way === 'udp' && habit === 'torn' ? whole.subarray(0, -6) : whole
}

/** A query for the address of a name. */
export function addressQuery(name: string, id = 0x1234): Buffer {
  const labels = name.split('.').flatMap((l) => [l.length, ...Buffer.from(l)])
  return Buffer.from([id >> 8, id & 255, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0, ...labels, 0, 0, 1, 0, 1])
}

/** All on one free port. `asked` has the address of each server that a question reached. */
export async function startNameServers(
  t: ExecutionContext,
  habits: Readonly<Record<string, DnsHabit>>,
): Promise<{ readonly port: number; readonly asked: string[] }> {
  const asked: string[] = []
  const port = await freePort()
  for (const [address, habit] of Object.entries(habits)) {
    if (habit === 'closed') continue
    const udp = createSocket(address.includes(':') ? 'udp6' : 'udp4')
    udp.on('message', (query, from) => {
      asked.push(address)
      if (habit !== 'silent') udp.send(answer(query, habit, 'udp'), from.port, from.address)
    })
    udp.bind(port, address)
    await once(udp, 'listening')
    const tcp = createServer((socket) => {
      socket.on('error', () => {})
      socket.on('data', (framed: Buffer) => {
        asked.push(address)
        if (habit === 'silent') return
        const said = answer(framed.subarray(2), habit, 'tcp')
        socket.end(Buffer.concat([Buffer.from([said.length >> 8, said.length & 255]), said]))
      })
    })
    tcp.listen(port, address)
    await once(tcp, 'listening')
    t.teardown(() => {
      udp.close()
      tcp.close()
    })
  }
  return { port, asked }
}
