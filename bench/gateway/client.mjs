// Clients for bench/gateway.mjs, run in the namespace of the lab's switch.
//   first ADDRESS NAME          prints a line once NAME has no task, then the time of its first response
//   all ADDRESS ROOT NAME...    prints how many of the names answer by HTTPS
import { readFileSync } from 'node:fs'
import http from 'node:http'
import https from 'node:https'
import { setTimeout as sleep } from 'node:timers/promises'
import { createSecureContext } from 'node:tls'

const [mode, host, ...rest] = process.argv.slice(2)
const status = (protocol, name, options) =>
  new Promise((resolve) => {
    protocol
      .get({ host, headers: { host: name }, ...options }, (r) => r.resume().on('end', () => resolve(r.statusCode)))
      .on('error', () => resolve(0))
  })

if (mode === 'first') {
  const agent = new http.Agent({ keepAlive: true })
  while ((await status(http, rest[0], { agent })) !== 503) await sleep(20)
  console.log('waiting')
  while ((await status(http, rest[0], { agent })) !== 200) await sleep(3)
  console.log(Date.now())
  agent.destroy()
} else {
  const [root, ...names] = rest
  const options = { agent: false, secureContext: createSecureContext({ ca: readFileSync(root) }) }
  let answered = 0
  for (const name of names) if ((await status(https, name, options)) === 200) answered++
  console.log(answered)
}
