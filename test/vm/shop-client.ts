// shop-client.js CA_FILE DOMAIN DNS_SERVER: the users of the README's application. Each second it reads the page from every
// address of the domain, and writes one line. After a failed write it uses the next address. It prints a `ClientRequest` a line.
import { Resolver } from 'node:dns/promises'
import { readFileSync } from 'node:fs'
import { request } from 'node:https'
import { setTimeout as sleep } from 'node:timers/promises'
import { systemClock } from '../../src/common/clock.js'
import type { ClientRequest } from './traffic.js'

const INTERVAL_MS = 1000
/** The client stops by itself after so many intervals. */
const ROUNDS_MAX = 3 * 3600
const CONNECT_TIMEOUT_MS = 5000
const RESPONSE_TIMEOUT_MS = 60_000

const [caFile, domain, dnsServer] = process.argv.slice(2) as [string, string, string]
const ca = readFileSync(caFile)
const resolver = new Resolver()
resolver.setServers([dnsServer])
/** The addresses in DNS. That of the last successful write is the first. */
const addresses: string[] = []

/** Sends a request on a new connection, and resolves to the body. */
function send(address: string, method: string, path: string): Promise<string> {
  return new Promise((resolve, reject) => {
    const signal = AbortSignal.timeout(RESPONSE_TIMEOUT_MS)
    const options = { host: address, servername: domain, headers: { host: domain }, ca, agent: false }
    const sent = request({ ...options, method, path, signal }, (response) => {
      response.toArray().then((chunks) => {
        if (response.statusCode === 200) resolve(chunks.join('').trim())
        else reject(new Error(`status ${response.statusCode}`))
      }, reject)
    })
    const timer = systemClock.after(CONNECT_TIMEOUT_MS, () => sent.destroy(new Error('connect timeout')))
    sent.on('socket', (socket) => socket.once('connect', () => timer.cancel()))
    sent.on('error', reject).end()
  })
}

/** Reads the page, or writes `line`. Prints the result, and resolves to whether it succeeded. */
async function attempt(address: string, line: number | null): Promise<boolean> {
  const beganMs = systemClock.now()
  const [method, path, expected] =
    line === null ? ['GET', '/', 'Welcome'] : ['POST', `/cgi-bin/write?${line}`, 'stored']
  const error = await send(address, method, path).then(
    (body) => (body === expected ? null : `unexpected body ${JSON.stringify(body)}`),
    (e: Error) => e.message,
  )
  const result: ClientRequest = { address, line, beganMs, endedMs: systemClock.now(), error }
  console.log(JSON.stringify(result))
  return error === null
}

async function repeat(action: () => Promise<unknown>): Promise<void> {
  for (let round = 0; round < ROUNDS_MAX; round++) await Promise.all([action(), sleep(INTERVAL_MS)])
}

async function discoverAddresses(): Promise<void> {
  for (const address of await resolver.resolve4(domain)) {
    if (addresses.includes(address)) continue
    addresses.push(address)
    void repeat(() => attempt(address, null))
  }
}

let lastLine = 0
async function write(): Promise<void> {
  const address = addresses[0]!
  if (!(await attempt(address, ++lastLine))) addresses.push(addresses.shift()!)
}

await discoverAddresses()
await Promise.all([repeat(discoverAddresses), repeat(write)])
