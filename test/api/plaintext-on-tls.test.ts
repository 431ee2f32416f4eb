import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { createServer, request } from 'node:https'
import { type AddressInfo, connect } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { buffer, text } from 'node:stream/consumers'
import test from 'ava'
import { rejectPlaintextRequests } from '../../src/api/plaintext-on-tls.js'
import { writeCertificates } from '../support/api-certificates.js'

test('a client without TLS gets a 400 on a TLS port, and TLS clients are unaffected', async (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-plain-'))
  t.teardown(() => rmSync(dir, { recursive: true, force: true }))
  writeCertificates(dir)
  const read = (name: string): string => readFileSync(join(dir, 'server', name), 'utf8')
  const server = createServer({ key: read('key.pem'), cert: read('cert.pem') }, async (q, r) =>
    r.end(`${(await buffer(q)).length}`),
  )
  rejectPlaintextRequests(server)
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  t.teardown(() => {
    server.closeAllConnections()
    server.close()
  })
  const { port } = server.address() as AddressInfo
  const plain = connect(port, '127.0.0.1')
  plain.write('GET /_ping HTTP/1.1\r\nHost: x\r\n\r\n')
  t.is(await text(plain), 'HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n')
  for (const size of [0, 1_000_000]) {
    const asked = request({ port, host: '127.0.0.1', method: 'POST', rejectUnauthorized: false })
    asked.end(Buffer.alloc(size))
    const [answer] = await once(asked, 'response')
    t.is(await text(answer), String(size))
  }
  const noise = connect(port, '127.0.0.1')
  noise.on('error', () => {})
  noise.write(Buffer.from([0, 1, 2, 3, 4, 5]))
  await once(noise, 'close')
})
