// barrier-client.js URL DOMAIN INTERVAL_MS: two clients that each POST a numbered row at this interval, until standard input ends.
// The URL's query is the prefix of the rows. Each result is printed as a line of JSON.
import { request } from 'node:http'

/** The result of one request. Its status is 0 without a response. */
export interface Write {
  readonly row: string
  readonly status: number
  readonly ms: number
}

const CLIENTS = 2
/** Longer than a response can wait for a standby, in ms. */
const TIMEOUT_MS = 30_000
/** Once standard input has ended, in ms. */
const LAST_RESPONSES_MS = 5000

const [url, host, intervalMs] = process.argv.slice(2) as [string, string, string]
let count = 0

function write(): void {
  const [target, beganMs] = [`${url}-${++count}`, performance.now()]
  const end = (status = 0): void =>
    console.log(JSON.stringify({ row: target.split('?')[1], status, ms: Math.round(performance.now() - beganMs) }))
  request(target, { method: 'POST', headers: { host }, signal: AbortSignal.timeout(TIMEOUT_MS) })
    .on('response', (response) => end(response.on('error', () => {}).resume().statusCode))
    .on('error', () => end())
    .end()
}

const timer = setInterval(write, Number(intervalMs) / CLIENTS)
process.stdin.resume().on('end', () => {
  clearInterval(timer)
  setTimeout(() => process.exit(), LAST_RESPONSES_MS).unref()
})
