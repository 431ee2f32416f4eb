// client.js ROOTS ENDPOINTS: the application's users. It runs on the lab's switch until its standard input ends, and prints
// a ClientEvent for each request. ROOTS is a file of certificates that may grow, and ENDPOINTS is JSON.
import { readFileSync } from 'node:fs'
import { request as httpRequest, type IncomingMessage } from 'node:http'
import { request as httpsRequest } from 'node:https'
import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import type { TLSSocket } from 'node:tls'
import { type Read, VOLUMES, type Volume, type Write } from './observations.js'
import { parseContents, payload } from './payload.js'

/** One address at which a service is used. Requests are not retried, neither there nor at another. */
export interface Endpoint {
  readonly name: string
  readonly volume: Volume
  readonly address: string
  readonly port: number
  /** Absent for HTTP through the routing mesh. */
  readonly domain?: string
}

export type ClientEvent = { readonly write: Write } | { readonly read: Read }

const WRITE_INTERVAL_MS = 2000
const READ_INTERVAL_MS = 5000
const TIMEOUT_MS = 10_000

const rootsFile = process.argv[2]!
const endpoints = JSON.parse(process.argv[3]!) as Endpoint[]
const print = (event: ClientEvent): void => console.log(JSON.stringify(event))
let lastId = 0

/** Stores the row or file `id`, or without it lists all. @throws unless the status is 200 */
async function send(
  { volume, address, port, domain }: Endpoint,
  id?: number,
): Promise<Pick<Write, 'reply' | 'serial'>> {
  const options = {
    host: address,
    port,
    method: id === undefined ? 'GET' : 'POST',
    path: `/cgi-bin/${volume}?${id ?? ''}`,
    agent: false,
    signal: AbortSignal.timeout(TIMEOUT_MS),
  }
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    const request = domain
      ? httpsRequest({ ...options, headers: { host: domain }, ca: readFileSync(rootsFile) }, resolve)
      : httpRequest(options, resolve)
    request.on('error', reject).end(id === undefined ? undefined : payload(id))
  })
  const serial = domain ? ((response.socket as TLSSocket).getPeerX509Certificate()?.serialNumber ?? '') : ''
  const reply = (await text(response)).trim()
  if (response.statusCode !== 200) throw new Error(`${response.statusCode} ${reply.slice(0, 150)}`)
  return { reply, serial }
}

async function writeForever(endpoint: Endpoint): Promise<never> {
  for (; ; await sleep(WRITE_INTERVAL_MS)) {
    const [id, beganMs] = [++lastId, Date.now()]
    const result = await send(endpoint, id).then(
      (response) => ({ ...response, isAcknowledged: true }),
      (e: Error) => ({ reply: e.message, serial: '', isAcknowledged: false }),
    )
    print({ write: { volume: endpoint.volume, endpoint: endpoint.name, id, beganMs, endedMs: Date.now(), ...result } })
  }
}

async function readForever(volume: Volume): Promise<never> {
  const own = endpoints.filter((endpoint) => endpoint.volume === volume)
  for (let i = 0; ; i++, await sleep(READ_INTERVAL_MS)) {
    const beganMs = Date.now()
    // A read that fails or breaks off says nothing about the data.
    const lines = (await send(own[i % own.length]!).catch(() => null))?.reply.split('\n')
    if (lines?.pop() === 'end') print({ read: { volume, beganMs, endedMs: Date.now(), ...parseContents(lines) } })
  }
}

process.stdin.on('end', () => process.exit(0)).resume()
await Promise.all([...endpoints.map(writeForever), ...VOLUMES.map(readForever)])
