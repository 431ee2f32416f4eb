import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import test from 'ava'
import { getRemote } from '../../src/build/context/remote.js'

test('a download ends at its limit, whether the server sends the size or not', async (t) => {
  const server = createServer((request, response) => {
    if (request.url === '/told') response.setHeader('content-length', 11)
    response.write('0123456789')
    response.end(request.url === '/fits' ? '' : 'x')
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  t.teardown(() => server.close())
  const get = async (path: string): Promise<string> => {
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}${path}`
    return text((await getRemote(url, new AbortController().signal, 10)).body)
  }
  t.is(await get('/fits'), '0123456789')
  for (const path of ['/told', '/untold'])
    await t.throwsAsync(get(path), { message: /is larger than 10 bytes, the download limit/ })
})

test('only the beginning of an error page is read, although it never ends', async (t) => {
  const server = createServer((_, response) => void response.writeHead(500).write('x'.repeat(4096)))
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  t.teardown(() => server.close().closeAllConnections())
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`
  await t.throwsAsync(getRemote(url, new AbortController().signal), { message: /status 500 [\w ]+: x{1000}$/ })
})
