// A customer of examples/shop, run in the lab's network: client.js URL. It alternates between viewing the page and placing an
// order, never retries, and prints a JSON line for each request until its standard input closes.
import { request } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'

export interface RequestResult {
  /** When the request was sent and when it ended, in milliseconds since the epoch. */
  readonly sent: number
  readonly ended: number
  readonly error?: string
  /** The id of an acknowledged order. */
  readonly order?: number
}

const url = process.argv[2]!
const TIMEOUT_MS = 5000
/** Requests are sent at a fixed rate, also while earlier ones hang. */
const INTERVAL_MS = 100

function send(isOrder: boolean): Promise<Pick<RequestResult, 'error' | 'order'>> {
  return new Promise((resolve) => {
    const options = { method: isOrder ? 'POST' : 'GET', agent: false, signal: AbortSignal.timeout(TIMEOUT_MS) }
    const fail = (e: NodeJS.ErrnoException) =>
      resolve({ error: e.code === 'ABORT_ERR' ? 'timeout' : (e.code ?? e.message) })
    request(isOrder ? `${url}/orders` : url, options, (response) => {
      let body = ''
      response.on('data', (chunk) => (body += chunk))
      response.on('error', fail)
      response.on('end', () => {
        if (response.statusCode !== 200) resolve({ error: `status ${response.statusCode}` })
        else resolve(isOrder ? { order: Number(body) } : {})
      })
    })
      .on('error', fail)
      .end()
  })
}

let isStopped = false
process.stdin.on('end', () => (isStopped = true)).resume()
for (let i = 0; !isStopped; i++) {
  const sent = Date.now()
  void send(i % 2 === 1).then((result) => console.log(JSON.stringify({ sent, ended: Date.now(), ...result })))
  await sleep(INTERVAL_MS)
}
