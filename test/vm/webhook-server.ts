// webhook-server.js ADDRESS CERT_FILE KEY_FILE: an HTTPS server in place of ntfy. It prints a `WebhookMessage` a line.
import { readFileSync } from 'node:fs'
import { createServer } from 'node:https'
import { text } from 'node:stream/consumers'
import type { WebhookMessage } from './cloud-network.js'

const [address, certFile, keyFile] = process.argv.slice(2) as [string, string, string]

createServer({ cert: readFileSync(certFile), key: readFileSync(keyFile) }, (request, response) => {
  text(request).then(
    (body) => {
      const message: WebhookMessage = { path: request.url!, title: String(request.headers.title), body }
      console.log(JSON.stringify(message))
      response.end()
    },
    () => {}, // a host can be switched off while it sends
  )
}).listen(443, address)
