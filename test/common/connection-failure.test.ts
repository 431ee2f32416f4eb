// What users search for when a connection fails.

import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { createServer } from 'node:http'
import { createServer as createTlsServer, get } from 'node:https'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { connectionFailure } from '../../src/common/index.js'
import { writeCertificates } from '../support/api-certificates.js'

test("TLS failures are reported with Go's messages", async (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-failure-'))
  t.teardown(() => rmSync(dir, { recursive: true, force: true }))
  writeCertificates(dir)
  const read = (name: string): string => readFileSync(join(dir, 'server', name), 'utf8')
  const plain = createServer()
  const tls = createTlsServer({ key: read('key.pem'), cert: read('cert.pem') })
  const failureAt = async (server: typeof plain | typeof tls, options: object): Promise<string> => {
    if (!server.listening) {
      server.listen(0, '127.0.0.1')
      await once(server, 'listening')
      t.teardown(() => server.close())
    }
    const { port } = server.address() as AddressInfo
    const [error] = await once(get({ host: '127.0.0.1', port, agent: false, ...options }), 'error').then(
      (all) => all,
      (e: unknown) => [e],
    )
    return connectionFailure(error)
  }
  t.is(await failureAt(plain, {}), 'http: server gave HTTP response to HTTPS client')
  t.is(await failureAt(tls, {}), 'tls: failed to verify certificate: x509: certificate signed by unknown authority')
  t.regex(
    await failureAt(tls, { ca: read('ca.pem'), servername: 'other.example' }),
    /^tls: failed to verify certificate: x509: certificate is not valid for this name: .*other\.example/,
  )
})
