// clients.js DNS_SERVER NAME ADDRESS...: one HTTP client for each address, which prints "ok" or "failed" and the time for
// each request. These are the worst clients that obey DNS: each tries one address, does not retry, stays with its own
// address while it may, and has an answer that is as old as its TTL allows.
import { Resolver } from 'node:dns/promises'
import { get } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'

const INTERVAL_MS = 200
const TIMEOUT_MS = 5000

const [server, name, ...addresses] = process.argv.slice(2) as [string, string, ...string[]]
const resolver = new Resolver()
resolver.setServers([server])

function request(host: string): void {
  const sentMs = Date.now()
  const options = { host, headers: { host: name }, agent: false, signal: AbortSignal.timeout(TIMEOUT_MS) }
  get(options, (response) => {
    console.log(response.resume().statusCode === 200 ? 'ok' : 'failed', sentMs, host, response.statusCode)
  }).on('error', (error) => console.log('failed', sentMs, host, error.message))
}

const answers: { readonly addresses: string[]; readonly expiresMs: number }[] = []
for (; ; await sleep(INTERVAL_MS)) {
  const records = await resolver.resolve4(name, { ttl: true })
  answers.push({ addresses: records.map(({ address }) => address), expiresMs: Date.now() + records[0]!.ttl * 1000 })
  while (answers[0]!.expiresMs < Date.now()) answers.shift()
  const cached = answers[0]!.addresses
  for (const own of addresses) request(cached.includes(own) ? own : cached[0]!)
}
