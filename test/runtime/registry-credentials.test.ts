// To whom a registry's credentials go.

import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { createServer, type RequestListener, type Server } from 'node:http'
import { createServer as createTlsServer } from 'node:https'
import { type AddressInfo, createServer as createNetServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { Transport } from '../../src/runtime/registry/transport.js'
import { writeCertificates } from '../support/api-certificates.js'

const LOGIN = { username: 'me', password: 's3cret' }
/** A TLS record's type (RFC 8446, 5.1), its first byte. */
const TLS_HANDSHAKE = 22
const options = { insecureRegistries: [], certsDirs: [], idleTimeoutMs: 5000, now: () => 0 }

/** Answers HOST:PORT. */
async function open(t: ExecutionContext, server: Server): Promise<string> {
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  t.teardown(() => {
    server.closeAllConnections()
    server.close()
  })
  return `127.0.0.1:${(server.address() as AddressInfo).port}`
}
const serve = (t: ExecutionContext, listener: RequestListener): Promise<string> => open(t, createServer(listener))

/** Asks for a password, whoever comes, and notes what it is given. */
function greedy(given: (string | undefined)[]): RequestListener {
  return (request, response) => {
    given.push(request.headers.authorization)
    response.writeHead(request.headers.authorization ? 200 : 401, { 'www-authenticate': 'Basic realm="x"' }).end()
  }
}

test('a place that the registry names on another host gets no credentials, whether it asks for them or not', async (t) => {
  const given: (string | undefined)[] = []
  const other = await serve(t, greedy(given))
  const own: (string | undefined)[] = []
  const host = await serve(t, (request, response) => {
    own.push(request.headers.authorization)
    if (!request.headers.authorization) response.writeHead(401, { 'www-authenticate': 'Basic realm="x"' }).end()
    else if (request.url === '/v2/away') response.writeHead(307, { location: `http://${other}/store` }).end()
    else response.end()
  })
  const transport = new Transport(`http://${host}`, LOGIN, options)
  t.teardown(() => transport.close())
  const get = (path: string) => transport.send({ method: 'GET', path, expect: [200], scope: '' })
  await get('/v2/')
  t.is(own.at(-1), `Basic ${Buffer.from('me:s3cret').toString('base64')}`)
  for (const path of [`http://${other}/v2/uploads/1`, '/v2/away'])
    await t.throwsAsync(get(path), { message: /unauthorized/ })
  t.deepEqual(given, [undefined, undefined])
})

function serveTls(t: ExecutionContext, listener: RequestListener): Server {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-credentials-'))
  t.teardown(() => rmSync(dir, { recursive: true, force: true }))
  writeCertificates(dir)
  const file = (name: string): string => readFileSync(join(dir, 'server', name), 'utf8')
  return createTlsServer({ key: file('key.pem'), cert: file('cert.pem') }, listener) as unknown as Server
}

test('a registry with TLS gets no password sent in clear', async (t) => {
  const tls = serveTls(t, (_request, response) => {
    response.writeHead(401, { 'www-authenticate': 'Bearer realm="http://tokens.test/token"' }).end()
  })
  const transport = new Transport(`https://${await open(t, tls)}`, LOGIN, options)
  t.teardown(() => transport.close())
  await t.throwsAsync(transport.send({ method: 'GET', path: '/v2/', expect: [200], scope: '' }), {
    message: /requests the password in cleartext at http:\/\/tokens\.test: its token service needs https/,
  })
})

test('a place in clear on the host of a registry with TLS gets no password', async (t) => {
  const tls = serveTls(t, greedy([]))
  const inClear: string[] = []
  // Both on one port: only the scheme differs.
  const server = createNetServer((socket) => {
    socket.once('data', (first) => {
      if (first[0] === TLS_HANDSHAKE) {
        socket.pause().unshift(first)
        tls.emit('connection', socket)
        return
      }
      inClear.push(first.toString())
      socket.end('HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n')
    })
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  t.teardown(() => void server.close())
  const host = `127.0.0.1:${(server.address() as AddressInfo).port}`
  const transport = new Transport(`https://${host}`, LOGIN, options)
  t.teardown(() => transport.close())
  const get = (path: string) => transport.send({ method: 'GET', path, expect: [200], scope: '' })
  await get('/v2/')
  await get(`http://${host}/v2/uploads/1`)
  t.is(inClear.length, 1)
  t.notRegex(inClear[0]!, /authorization/i)
})
