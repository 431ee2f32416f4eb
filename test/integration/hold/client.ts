// client.js ADDRESS PORT NAME TTL_S: sends numbered POSTs, and prints "NUMBER STATUS MILLISECONDS DETAIL" for each. It
// never retries. In place of DNS it takes the gateways' addresses from an address job, and uses the old ones for the TTL.
// The end of its input ends the load.
import { createServer, request } from 'node:http'

const INTERVAL_MS = 50
const TIMEOUT_MS = 60_000

const [address, port, name, ttlS] = process.argv.slice(2) as [string, string, string, string]
let gateways: string[] = []
let count = 0

createServer(({ url }, response) => {
  const next = url!.slice(1).split(',')
  if (gateways.length === 0) gateways = next
  setTimeout(() => (gateways = next), Number(ttlS) * 1000).unref()
  response.end()
})
  .listen(Number(port), address)
  .unref()

function post(number: number): void {
  const [host, sentMs] = [gateways[number % gateways.length], performance.now()]
  const print = (status: number, detail: string): void =>
    console.log(number, status, Math.round(performance.now() - sentMs), host, JSON.stringify(detail.slice(0, 200)))
  const options = { host, method: 'POST', headers: { host: name }, signal: AbortSignal.timeout(TIMEOUT_MS) }
  request({ ...options, agent: false }, (response) =>
    response.toArray().then(
      (body) => print(response.statusCode!, body.join('')),
      (error: Error) => print(0, error.message),
    ),
  )
    .on('error', (error) => print(0, error.message))
    .end(String(number))
}

let dueMs = performance.now()
const timer = setInterval(() => {
  for (; dueMs < performance.now(); dueMs += INTERVAL_MS) if (gateways.length > 0) post(++count)
}, INTERVAL_MS)
process.stdin.resume().on('end', () => clearInterval(timer))
