// Which responses the real HAProxy compresses.
import http from 'node:http'
import { createGunzip, gunzipSync } from 'node:zlib'
import { RouteHold } from '#proto'
import { until } from '../../support/until.js'
import { bytesOf, clientsOf, type Request } from './exchange.js'
import { type ProxyKit, proxyTest, site, withOptions } from './proxy-kit.js'

const PAGE = '<p>Some words of a page.</p>\n'.repeat(2400)
const GZIP = { 'accept-encoding': 'gzip, br' }

/** Starts a task that answers with the page. The path is its type, and X-Seen has the request's Accept-Encoding lines. */
const pageTask = (kit: ProxyKit): Promise<number> =>
  kit.listen(
    http.createServer((request, response) => {
      const seen = JSON.stringify(request.headersDistinct['accept-encoding'] ?? null)
      response.setHeader('content-type', request.url!.slice(1)).setHeader('x-seen', seen)
      request.resume().on('end', () => response.end(PAGE))
    }),
  )

proxyTest('pages are compressed from HAProxy 3.0 on, and JSON and XML only with the label', async (t, kit) => {
  const port = await pageTask(kit)
  const pages = ['text/html;charset=utf-8', 'text/css', 'text/javascript', 'application/javascript', 'image/svg+xml']
  const data = ['application/json', 'application/xml', 'text/plain']
  await kit.apply([site('a.test', { port })])
  for (const [compression, expected] of [
    ['', pages],
    ['all', [...pages, ...data]],
    ['none', []],
  ] as const) {
    await kit.apply([site('a.test', { port, ...withOptions({ compression }) })])
    for (const send of Object.values(clientsOf(t, kit))) {
      const compressed: string[] = []
      for (const type of [...pages, ...data, 'image/png', 'text/event-stream', 'application/grpc']) {
        const response = await send(`/${type}`, { headers: GZIP })
        const body = await bytesOf(response)
        const isCompressed = response.headers['content-encoding'] === 'gzip'
        t.is(String(isCompressed ? gunzipSync(body) : body), PAGE)
        t.is(response.headers['x-seen'], '["gzip, br"]')
        if (isCompressed && response.headers.vary === 'Accept-Encoding') compressed.push(type)
      }
      t.deepEqual(compressed, kit.isAtLeast('3.0') ? [...expected] : [])
    }
  }
})

proxyTest(
  'writes, ranges and credentials from other origins get no compression, and tasks see their headers',
  async (t, kit) => {
    const route = { port: await pageTask(kit), holdLimitMs: 60_000 }
    await kit.apply([site('a.test', route)])
    const clients = clientsOf(t, kit)
    const cases: [Request, boolean][] = [
      [{ method: 'POST', body: 'x' }, false],
      [{ headers: { range: 'bytes=0-' } }, false],
      [{ headers: { cookie: 'a=b', 'sec-fetch-site': 'cross-site' } }, false],
      [{ headers: { authorization: 'Bearer x', 'sec-fetch-site': 'same-site' } }, false],
      [{ headers: { cookie: 'a=b', 'sec-fetch-site': 'same-origin' } }, true],
      [{ headers: { 'sec-fetch-site': 'cross-site' } }, true],
    ]
    const check = async ([request, isCompressed]: (typeof cases)[number], send = clients['HTTP/2']): Promise<void> => {
      const headers = {
        ...request.headers,
        'accept-encoding': ['br;q=0.5, deflate', 'gzip'],
      } as http.OutgoingHttpHeaders
      const response = await send('/text/html', { ...request, headers })
      await bytesOf(response)
      t.is(
        response.headers['content-encoding'] === 'gzip',
        isCompressed && kit.isAtLeast('3.0'),
        JSON.stringify(request),
      )
      t.is(response.headers['x-seen'], '["br;q=0.5, deflate","gzip"]')
    }
    for (const send of Object.values(clients)) for (const one of cases) await check(one, send)

    await kit.apply([site('a.test', { ...route, hold: RouteHold.create({ id: 'h1' }) })])
    const held = cases.map((one) => check(one))
    await until('all are held', async () =>
      (await kit.command('show table waiting')).includes(`conn_cur=${cases.length}`),
    )
    await kit.apply([site('a.test', route)])
    await Promise.all(held)
  },
)

proxyTest(
  'each part of a compressed stream arrives before the next, and a truncated one is an error',
  async (t, kit) => {
    let stream: http.ServerResponse
    const server = http.createServer((_, response) => {
      stream = response.writeHead(200, { 'content-type': 'text/html', 'content-length': PAGE.length })
      stream.flushHeaders()
    })
    await kit.apply([site('a.test', { port: await kit.listen(server) })])
    for (const send of Object.values(clientsOf(t, kit))) {
      const { headers, body } = await send('/', { headers: GZIP })
      t.is(headers['content-encoding'], kit.isAtLeast('3.0') ? 'gzip' : undefined)
      let sent = ''
      let received = ''
      const text = headers['content-encoding'] ? body.pipe(createGunzip(), { end: false }) : body
      text.on('data', (part) => {
        received += part
      })
      for (let i = 0; i < 8; i++) {
        const part = `<li>${'row of text '.repeat(3 * i)}${i}</li>\n`
        stream!.write(part)
        sent += part
        await until(`part ${i} has arrived`, () => received === sent)
      }
      const ended = new Promise((resolve) => body.on('error', resolve).on('close', () => resolve(null)))
      stream!.socket!.destroy()
      t.truthy((await ended) ?? (body as { rstCode?: number }).rstCode)
    }
  },
)
