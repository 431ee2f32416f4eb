import { once } from 'node:events'
import { createServer } from 'node:http'
import { createSecureServer } from 'node:http2'
import type { AddressInfo } from 'node:net'
import test from 'ava'
import { request } from 'undici'
import { OutboundAgent } from '../../src/common/outbound.js'
import { testAuthority } from '../worker/certificates.js'

test('a proxy is shown the name and password of its address, a name alone too, and signs as they were typed', async (t) => {
  const shown: string[] = []
  const proxy = createServer((r, response) => {
    shown.push(Buffer.from(r.headers['proxy-authorization']?.slice('Basic '.length) ?? '', 'base64').toString())
    response.end()
  }).listen(0, '127.0.0.1')
  await once(proxy, 'listening')
  t.teardown(() => proxy.close())
  const { port } = proxy.address() as AddressInfo
  for (const user of ['', 'token@', 'joe:s%C3%A9cret%40@', 'joe:100%@']) {
    const http = `http://${user}127.0.0.1:${port}`
    const dispatcher = new OutboundAgent({ http, https: '', none: '' })
    await (await request('http://files.invalid/a', { dispatcher })).body.dump()
    await dispatcher.close()
  }
  t.deepEqual(shown, ['', 'token:', 'joe:sécret@', 'joe:100%'])
})

test('parallel downloads have a connection each, also from a server that offers HTTP/2', async (t) => {
  const { key, cert } = await (await testAuthority())('registry', 'worker')
  const server = createSecureServer({ key, cert, allowHTTP1: true }, (r, response) => {
    response.write(`${r.httpVersion} ${r.socket.remotePort}`)
  }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const dispatcher = new OutboundAgent({ http: '', https: '', none: '' }, { connect: { rejectUnauthorized: false } })
  t.teardown(() => server.close())
  t.teardown(() => dispatcher.destroy())
  const downloads: string[] = []
  for (let layer = 0; layer < 3; layer++) {
    const { body } = await request(`https://127.0.0.1:${(server.address() as AddressInfo).port}/`, { dispatcher })
    downloads.push(
      String(
        await once(
          body.on('error', () => {}),
          'data',
        ),
      ),
    )
  }
  t.is(new Set(downloads).size, 3)
  for (const download of downloads) t.regex(download, /^1\.1 /)
})
