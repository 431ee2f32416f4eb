// Small traffic programs that tests run inside namespaces:
//   serve NAME ADDRESS PORT       TCP: answers each connection with "NAME <peer address>", then echoes; UDP likewise
//   ask                           answers questions of these kinds, each a line of JSON on stdin [ID, KIND, ...], by a line {answers, error} ID:
//     get ADDRESS PORT COUNT [MS] TCP: COUNT connections one after another, each waited for so long
//     udp ADDRESS PORT COUNT      UDP: COUNT questions, each from a new socket
//     flood ADDRESS PORT COUNT    TCP: COUNT connections at once, each with more than any buffer holds, in pieces of all sizes, read
//                                 slowly by some, half-closed at the end; the answer is "same" for each whose echo is what was sent
//     dns NAME [TYPE] [tcp]       asks 127.0.0.11; by TCP only for one address of IPv4
//   hold ADDRESS PORT             TCP: connects, prints the answer, then echoes lines from stdin through it
//   chat ADDRESS PORT             UDP: each line from stdin is sent from one socket; prints what comes back
//   hear PORT                     UDP: prints each datagram
//   record PORT...                TCP and UDP, both families: prints all that it receives
//   scan NAME PORTS ADDRESS...    sends "NAME ADDRESS PORT/PROTOCOL" to each of the comma-separated ports, by TCP and UDP
//   frame ADDRESS PORT VNI FROM TO TEXT [USER] [SOURCE]   a VXLAN frame made by hand: a datagram with TEXT from FROM to port 7 of TO
//   nameserver ADDRESS ANSWER     answers every A question with ANSWER
import { createSocket, type Socket as DatagramSocket } from 'node:dgram'
import { Resolver } from 'node:dns/promises'
import { connect, createServer } from 'node:net'
import { createInterface } from 'node:readline'
import { encodeResponse, parseQuery } from '../../support/dns-packet.js'
import { vxlanFrame } from './vxlan-frame.js'

const [mode, ...args] = process.argv.slice(2)
/** For an answer that must come, on a busy machine too. */
const TIMEOUT_MS = 30_000
/** How long a scan waits: by then a SYN has been sent twice. */
const SCAN_MS = 1500

// The test holds the other end of stdin: its end, however it came, ends this program.
process.stdin.on('end', () => process.exit(0))
process.stdin.resume()

function once(address: string, port: number, timeoutMs: number): Promise<string> {
  return new Promise((resolve, reject) => {
    const s = connect({ host: address, port })
    const timer = setTimeout(() => {
      s.destroy()
      reject(Object.assign(new Error('no answer'), { code: 'TIMEOUT' }))
    }, timeoutMs)
    s.on('error', (e) => {
      clearTimeout(timer)
      reject(e)
    })
    s.once('data', (d: Buffer) => {
      clearTimeout(timer)
      s.destroy()
      resolve(d.toString())
    })
  })
}

function ask(address: string, port: number): Promise<string> {
  const socket = udpFor(address)
  return new Promise<string>((resolve, reject) => {
    const timer = setTimeout(() => reject(Object.assign(new Error('no answer'), { code: 'TIMEOUT' })), TIMEOUT_MS)
    socket.once('message', (d, from) => {
      clearTimeout(timer)
      resolve(`${d}${strange(from, address, port)}`)
    })
    socket.once('error', reject)
    socket.send('?', port, address)
  }).finally(() => socket.close())
}

/** The greeting comes first, so the echo is what the answer ends with. */
function flood(address: string, port: number, n: number): Promise<string> {
  const sent = Buffer.alloc(1 + n * 300_000)
  for (let i = 0; i < sent.length; i++) sent[i] = (i * 31 + (i >> 8) * 7 + n) & 255
  return new Promise((resolve) => {
    const got: Buffer[] = []
    const s = connect({ host: address, port, allowHalfOpen: true })
    s.on('error', (e) => resolve(String(e)))
    s.on('data', (d: Buffer) => {
      got.push(d)
      if (n % 3 !== 1 || got.length > 50) return
      s.pause()
      setTimeout(() => s.resume(), 5)
    })
    s.on('end', () => {
      const echo = Buffer.concat(got).subarray(-sent.length)
      resolve(echo.equals(sent) ? 'same' : `other: ${echo.length} of ${sent.length}`)
    })
    const piece = n % 2 === 0 ? 1 + n * 97 : 200_000
    // Many small pieces fill a pipe by their number, large ones by their size.
    for (let at = 0; at < sent.length; at += piece) s.write(sent.subarray(at, at + piece))
    s.end()
  })
}

/** Most clients take an answer only from whom they asked. */
const strange = (from: { address: string; port: number }, address: string, port: number): string =>
  from.address === address && from.port === port ? '' : ` from ${from.address} port ${from.port}`

const udpFor = (address: string): DatagramSocket => createSocket(address.includes(':') ? 'udp6' : 'udp4')

/** The first address that the answer to a question by TCP ends with. */
function askByTcp(name: string, server: string): Promise<string> {
  const labels = name.split('.').map((l) => `${String.fromCharCode(l.length)}${l}`)
  const question = Buffer.from(`\0\x07\x01\0\0\x01\0\0\0\0\0\0${labels.join('')}\0\0\x01\0\x01`, 'latin1')
  return new Promise((resolve, reject) => {
    const s = connect({ host: server, port: 53, timeout: TIMEOUT_MS })
    s.on('timeout', () => s.destroy(Object.assign(new Error('no answer'), { code: 'ETIMEOUT' })))
    s.on('error', reject)
    s.once('data', (d: Buffer) => {
      s.destroy()
      resolve([...d.subarray(-4)].join('.'))
    })
    s.write(Buffer.concat([Buffer.of(0, question.length), question]))
  })
}

interface Replies {
  readonly answers: readonly string[]
  readonly error: string | null
}

async function repeat(count: number, one: () => Promise<string>): Promise<Replies> {
  const answers: string[] = []
  try {
    for (let i = 0; i < count; i++) answers.push(await one())
  } catch (e) {
    return { answers, error: (e as NodeJS.ErrnoException).code ?? String(e) }
  }
  return { answers, error: null }
}

async function names(name: string, type = 'A', by = 'udp'): Promise<Replies> {
  const resolver = new Resolver({ timeout: 2000, tries: 4 })
  resolver.setServers(['127.0.0.11:53'])
  try {
    const answers =
      by === 'tcp'
        ? [await askByTcp(name, '127.0.0.11')]
        : type === 'PTR'
          ? await resolver.reverse(name)
          : await resolver.resolve(name, type)
    return { answers: answers as string[], error: null }
  } catch (e) {
    return { answers: [], error: (e as NodeJS.ErrnoException).code ?? String(e) }
  }
}

const KINDS: Readonly<
  Record<string, (address: string, port: string, count?: string, ms?: string) => Promise<Replies>>
> = {
  get: (address, port, count = '1', ms = `${TIMEOUT_MS}`) =>
    repeat(Number(count), () => once(address, Number(port), Number(ms))),
  udp: (address, port, count = '1') => repeat(Number(count), () => ask(address, Number(port))),
  flood: async (address, port, count = '1') => {
    const all = Array.from({ length: Number(count) }, (_, i) => flood(address, Number(port), i))
    return { answers: await Promise.all(all), error: null }
  },
  dns: names,
}

if (mode === 'serve') {
  const [name, address, port] = args
  const udp = udpFor(address!)
  udp.on('message', (_m, from) => udp.send(`${name} ${from.address}`, from.port, from.address))
  udp.bind(Number(port), address)
  const server = createServer((s) => {
    s.on('error', () => s.destroy())
    s.write(`${name} ${s.remoteAddress}`)
    s.pipe(s)
  })
  server.listen(Number(port), address, () => console.log('ready'))
} else if (mode === 'ask') {
  createInterface(process.stdin).on('line', async (line) => {
    const [id, kind, ...more] = JSON.parse(line) as [string, string, string, string]
    console.log(`${JSON.stringify(await KINDS[kind]!(...more))} ${id}`)
  })
} else if (mode === 'hold') {
  const s = connect({ host: args[0]!, port: Number(args[1]) })
  s.on('data', (d: Buffer) => process.stdout.write(`${d.toString().trim()}\n`))
  s.on('error', (e) => {
    process.stdout.write(`error ${(e as NodeJS.ErrnoException).code}\n`)
    process.exit(0)
  })
  process.stdin.on('data', (d: Buffer) => s.write(d))
} else if (mode === 'chat') {
  const udp = udpFor(args[0]!)
  udp.on('message', (m, from) => process.stdout.write(`${m}${strange(from, args[0]!, Number(args[1]))}\n`))
  udp.on('error', (e) => process.stdout.write(`${e}\n`))
  process.stdin.on('data', (d: Buffer) => udp.send(d, Number(args[1]), args[0]))
} else if (mode === 'hear') {
  const udp = createSocket('udp4')
  udp.on('message', (m) => process.stdout.write(`${m}\n`))
  udp.bind(Number(args[0]), () => console.log('ready'))
} else if (mode === 'record') {
  const print = (data: Buffer): void => console.log(`${data}`)
  for (const port of args.map(Number)) {
    const server = createServer((s) => s.on('data', print).on('error', () => s.destroy()))
    await new Promise<void>((resolve) => server.listen(port, '::', resolve))
    await new Promise<void>((resolve) => createSocket('udp6', print).bind(port, resolve))
  }
  console.log('ready')
} else if (mode === 'scan') {
  const [name, ports, ...addresses] = args
  const ignore = (): void => {} // the receiver tells what has arrived
  for (const host of addresses)
    for (const port of ports!.split(',').map(Number)) {
      connect({ host, port }).on('error', ignore).end(`${name} ${host} ${port}/tcp`)
      udpFor(host).send(`${name} ${host} ${port}/udp`, port, host, ignore)
    }
  setTimeout(() => console.log('scanned'), SCAN_MS)
} else if (mode === 'frame') {
  const [address, port, vni, from, to, text, user, source] = args
  if (user) process.setuid!(Number(user))
  const udp = createSocket('udp4')
  const frame = vxlanFrame({ vni: Number(vni), from: from!, to: to!, port: 7, text: text! })
  udp.bind({ address: source ?? '0.0.0.0' }, () =>
    udp.send(frame, Number(port), address, (e) => {
      // Where a rule drops what a program sends, it may be told.
      console.log(e ? (e as NodeJS.ErrnoException).code : 'sent')
      process.exit(0)
    }),
  )
} else if (mode === 'nameserver') {
  const udp = createSocket('udp4')
  udp.on('message', (m, from) => {
    const q = parseQuery(m)
    if (!q) return
    const data = Uint8Array.from(args[1]!.split('.').map(Number))
    udp.send(encodeResponse(q, 0, [{ type: q.question.type, ttl: 60, data }], 512), from.port, from.address)
  })
  udp.bind(53, args[0], () => console.log('ready'))
}
