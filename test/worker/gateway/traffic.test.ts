// What passes the real HAProxy with Shoal's configuration: headers, connections, gRPC, wildcards and error pages.
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import http from 'node:http'
import http2 from 'node:http2'
import { connect, createServer, type Socket } from 'node:net'
import { join } from 'node:path'
import * as grpc from '@grpc/grpc-js'
import { WebSocket, WebSocketServer } from 'ws'
import { GatewayAssignment, GatewayFile, NetworkEndpoint, type ServedDomain } from '#proto'
import { newKey } from '../../../src/manager/gateway/certificate.js'
import { ERROR_PAGE_BYTES_MAX } from '../../../src/manager/gateway/options.js'
import { createInternalRoot, issueInternal } from '../../../src/manager/gateway/x509.js'
import { freePort } from '../../support/free-port.js'
import { until } from '../../support/until.js'
import { proxyTest, type Reply, restricted, site } from './proxy-kit.js'

const rootKey = newKey()
const ca = await createInternalRoot({ key: rootKey, clusterId: 'c', suffixes: ['test'], nowMs: Date.now() })

async function withTls(domain: ServedDomain): Promise<ServedDomain> {
  const key = newKey()
  const chain = await issueInternal({ cert: ca, key: rootKey }, { name: domain.name, key, nowMs: Date.now() })
  return { ...domain, https: true, pem: chain + key }
}

proxyTest("a task with a port of its own gets its requests there, and then on the route's", async (t, kit) => {
  const [old, port] = [await kit.task('old'), await kit.task('new')]
  const pinned = site('a.test', { port, taskPorts: { web: old } })
  for (const [domain, body] of [
    [pinned, 'old'],
    [site('a.test', { port }), 'new'],
    [pinned, 'old'],
    [site('a.test', { port: old }), 'old'],
    [pinned, 'old'],
  ] as const) {
    await kit.apply([domain])
    t.is((await kit.get('a.test')).body, body)
  }
})

proxyTest('a redirect to another name keeps a forwarded port, unless the scheme changes', async (t, kit) => {
  const secure = await withTls({ ...site('www.a.test'), redirectTo: 'https://a.test' })
  await kit.apply([secure, { ...site('www.b.test'), redirectTo: 'http://b.test' }])
  const byTls = async (host: string): Promise<string | undefined> =>
    (await kit.getH2(host, { ':path': '/x?y' }, { servername: 'www.a.test', ca })).headers.location
  t.is(await byTls('www.a.test:8443'), 'https://a.test:8443/x?y')
  t.is(await byTls('www.a.test:443'), 'https://a.test/x?y')
  t.is(await byTls('www.a.test'), 'https://a.test/x?y')
  t.is((await kit.get('www.a.test:8080/x')).headers.location, 'https://a.test/x')
  t.is((await kit.get('www.b.test:8080/x')).headers.location, 'http://b.test:8080/x')
  t.is((await kit.get('www.b.test:x@c.test:1/x')).headers.location?.includes('c.test') ?? false, false)
})

proxyTest('before a reboot the health check fails, while domains are still served', async (t, kit) => {
  const domains = [site('a.test', { port: await kit.task('hello') })]
  for (const isDraining of [false, true, false]) {
    await kit.apply(domains, { assignment: GatewayAssignment.create({ isDraining }) })
    const status = isDraining ? 503 : 200
    await until(`the health check is ${status}`, async () => (await kit.status('any/.shoal/health')) === status)
    t.is((await kit.get('a.test')).body, 'hello')
  }
})

proxyTest(
  'the health check follows what the gateway reaches, also after a crash or with a new daemon',
  async (t, kit) => {
    const domains = [site('a.test', { port: await kit.task('hello') })]
    const statuses = () =>
      Promise.all(['any/.shoal/health', 'any/.shoal/health?strict', 'a.test/?strict'].map((url) => kit.status(url)))
    await kit.apply(domains)
    await kit.proxy.setHealth('partial')
    t.deepEqual(await statuses(), [200, 503, 200])
    await kit.proxy.setHealth('unreachable')
    t.deepEqual(await statuses(), [503, 503, 200])
    await kit.stop()
    await kit.apply(domains)
    t.deepEqual(await statuses(), [503, 503, 200])
    await kit.newProxy().setHealth('ok')
    t.deepEqual(await statuses(), [200, 200, 200])
  },
)

proxyTest("a route's errors are counted for the task that caused them", async (t, kit) => {
  const endpoints = ['good', 'bad'].map((id) =>
    NetworkEndpoint.create({ id, serviceId: 'web', address: '127.0.0.1', ready: true }),
  )
  const bad = await kit.listen(http.createServer((_, response) => response.writeHead(500).end()))
  const taskPorts = { bad }
  await kit.apply([site('a.test', { port: await kit.task('hello'), taskPorts })], { endpoints })
  for (let i = 0; i < 4; i++) await kit.get('a.test')
  const errors = async () => (await kit.proxy.stats())[0]!.servers!.map((s) => `${s.taskId} ${s.errors}`)
  await until('both errors are counted', async () => (await errors()).includes('bad 2'))
  t.deepEqual(await errors(), ['good 0', 'bad 2'])
})

proxyTest('60 kB of headers, or 900 headers, pass in both directions; more are refused', async (t, kit) => {
  const cookies = (count: number): string[] => Array.from({ length: count }, (_, i) => `s${i}=${'0'.repeat(3995)}`)
  const many = (count: number) => Object.fromEntries(Array.from({ length: count }, (_, i) => [`x-${i}`, 'v']))
  const responder = http.createServer(({ headers }, response) => {
    response.writeHead(200, { 'set-cookie': cookies(Number(headers.cookies ?? 0)), ...many(Number(headers.many ?? 0)) })
    response.end()
  })
  await kit.apply([
    site('in.test', { port: await kit.task() }),
    site('out.test', { port: await kit.listen(responder) }),
  ])
  for (const get of [kit.get.bind(kit), kit.getH2.bind(kit)]) {
    const cookie = cookies(15).join('; ')
    t.true(JSON.parse((await get('in.test', { cookie })).body).cookie[0] === cookie)
    t.deepEqual(JSON.parse((await get('in.test', many(900))).body)['x-899'], ['v'])
    t.is((await get('out.test', { cookies: 15 })).headers['set-cookie']?.length, 15)
    t.is((await get('out.test', { many: 900 })).headers['x-899'], 'v')
    t.is((await get('out.test', { cookies: 17 })).status, 502)
  }
  t.is(await kit.status('in.test', many(1100)), 400)
})

proxyTest('behind trusted proxies, the client is the last address that is not one of them', async (t, kit) => {
  await kit.apply([site('a.test', { port: await kit.task() })], { trustedProxies: ['127.0.0.1/32', '10.0.0.0/8'] })
  // One connection, so that a request's address must not stay for the next.
  const agent = new http.Agent({ keepAlive: true, maxSockets: 1 })
  t.teardown(() => agent.destroy())
  const cases: [string[], string][] = [
    [['192.0.2.1'], '192.0.2.1'],
    [['192.0.2.2', '10.0.0.1'], '192.0.2.2'],
    [['198.51.100.9, 192.0.2.3,10.0.0.2', '10.0.0.1'], '192.0.2.3'],
    [['198.51.100.9', '192.0.2.4:4711'], '192.0.2.4'],
    [['::ffff:192.0.2.5'], '192.0.2.5'],
    [['[2001:db8::1]:4711'], '2001:db8::1'],
    [['2001:db8::2'], '2001:db8::2'],
    [['10.0.0.3, 10.0.0.1'], '10.0.0.3'],
    [['198.51.100.9, unknown'], '127.0.0.1'],
  ]
  for (const [i, [lines, client]] of cases.entries()) {
    const { body } = await kit.get(`a.test/${i}`, { 'x-forwarded-for': lines, 'x-real-ip': '198.51.100.8' }, { agent })
    t.like(JSON.parse(body), { 'x-real-ip': [client], 'x-forwarded-for': [[...lines, '127.0.0.1'].join(', ')] })
    const line = await until('it is logged', () => kit.log.split('\n').find((l) => l.includes(`GET /${i} `)))
    t.is(line.split(' ')[0], client)
  }
  const seen = async (...request: Parameters<typeof kit.get>) => JSON.parse((await kit.get(...request)).body)
  t.like(await seen('a.test', {}, { agent }), { 'x-real-ip': ['127.0.0.1'], 'x-forwarded-for': ['127.0.0.1'] })
  t.like(await seen('a.test', { 'x-real-ip': '192.0.2.6' }), { 'x-real-ip': ['192.0.2.6'] })
  const forged = { 'x-forwarded-for': '192.0.2.1', 'x-real-ip': '192.0.2.1' }
  t.like(await seen('a.test', forged, { localAddress: '127.0.0.2' }), {
    'x-real-ip': ['127.0.0.2'],
    'x-forwarded-for': ['127.0.0.2'],
  })
})

proxyTest('connections to a task that was added at runtime are reused', async (t, kit) => {
  let connections = 0
  const server = http.createServer((_, response) => response.end()).on('connection', () => connections++)
  const domains = [site('a.test', { port: await kit.listen(server) })]
  await kit.apply(domains, { endpoints: [] })
  const pid = await kit.pid()
  await kit.apply(domains)
  const agent = new http.Agent({ keepAlive: true })
  t.teardown(() => agent.destroy())
  for (let i = 0; i < 100; i++) t.is(await kit.status('a.test', {}, { agent }), 200)
  t.true(connections < 50, `${connections} connections`)
  t.is(await kit.pid(), pid)
})

proxyTest('a response that the task cuts is an error for the client, and a silent task is probed', async (t, kit) => {
  let stalled: Socket | null = null
  const framings = {
    length: 'content-length: 100\r\n\r\npart',
    chunked: 'transfer-encoding: chunked\r\n\r\n4\r\npart\r\n',
  }
  const server = createServer((socket) =>
    socket.once('data', (request) => {
      const [, framing, end] = /cut: (\w+) (\w+)/.exec(request.toString())!
      socket.write(`HTTP/1.1 200 OK\r\n${framings[framing as keyof typeof framings]}`)
      if (end === 'later') stalled = socket
      else if (end === 'reset') socket.resetAndDestroy()
      else socket.end()
    }),
  )
  const port = await kit.listen(server)
  await kit.apply([site('a.test', { port })])
  const outcome = (reply: Promise<Reply>): Promise<string> =>
    reply.then(
      ({ status }) => (status === 502 ? 'error' : 'complete'),
      () => 'error',
    )
  // HAProxy 2.6 ends an HTTP/2 stream as usual, so there only Content-Length tells the client.
  const resetsStreams = !kit.record.program.version.startsWith('2.6.')
  for (const how of ['length close', 'length reset', 'chunked close', 'chunked reset']) {
    t.is(await outcome(kit.get('a.test', { cut: how })), 'error', how)
    if (resetsStreams || how.startsWith('length')) t.is(await outcome(kit.getH2('a.test', { cut: how })), 'error', how)
  }

  const download = t.throwsAsync(kit.get('a.test', { cut: 'length later' }))
  const socket = await until('the task has the request', () => stalled)
  const sockets = (): string => execFileSync('ss', ['-Hnto', 'state', 'established', `dport = :${port}`]).toString()
  await until('the first probe is due within 10 s', () =>
    /timer:\(keepalive,([\d.]+ms|\d(\.\d+)?sec|10sec),/.test(sockets()),
  )
  socket!.end()
  await download
})

proxyTest('with h2c, gRPC streams in both directions, and its status and trailers arrive', async (t, kit) => {
  const codec = (value: Buffer): Buffer => value
  const method = {
    path: '/Echo/Chat',
    requestStream: true,
    responseStream: true,
    requestSerialize: codec,
    requestDeserialize: codec,
    responseSerialize: codec,
    responseDeserialize: codec,
  }
  const server = new grpc.Server()
  const chat = (call: grpc.ServerDuplexStream<Buffer, Buffer>): void => {
    const metadata = new grpc.Metadata()
    metadata.set('x-trailer', 'last')
    call.on('data', (message: Buffer) => call.write(message))
    call.on('end', () => call.emit('error', { code: grpc.status.NOT_FOUND, details: 'no more', metadata }))
  }
  server.addService({ chat: method }, { chat })
  const port = await new Promise<number>((resolve) =>
    server.bindAsync('127.0.0.1:0', grpc.ServerCredentials.createInsecure(), (_, bound) => resolve(bound)),
  )
  t.teardown(() => server.forceShutdown())
  const domains = async (h2c: boolean) => [
    await withTls(site('rpc.test', { port, h2c })),
    site('plain.test', { port, h2c }),
  ]
  await kit.apply(await domains(false))
  await kit.apply(await domains(true))
  const targets = [
    ['rpc.test', kit.ports.https, grpc.credentials.createSsl(Buffer.from(ca))],
    ['plain.test', kit.ports.http, grpc.credentials.createInsecure()],
  ] as const
  for (const [name, gatewayPort, credentials] of targets) {
    const options = {
      'grpc.ssl_target_name_override': name,
      'grpc.default_authority': name,
      'grpc.enable_http_proxy': 0,
    }
    const client = new grpc.Client(`127.0.0.1:${gatewayPort}`, credentials, options)
    t.teardown(() => client.close())
    const call = client.makeBidiStreamRequest(method.path, codec, codec)
    // Each reply arrives before the next message is sent.
    for (const message of [Buffer.from('one'), Buffer.alloc(1 << 20, 'x'), Buffer.from('three')]) {
      call.write(message)
      t.true(message.equals((await once(call, 'data'))[0]))
    }
    call.end()
    const [error] = (await once(call, 'error')) as [grpc.ServiceError]
    t.deepEqual(
      [error.code, error.details, error.metadata.get('x-trailer')],
      [grpc.status.NOT_FOUND, 'no more', ['last']],
    )
  }
})

proxyTest('an early 413 arrives during the upload if the task discards the rest', async (t, kit) => {
  const refusal = 'HTTP/1.1 413 Content Too Large\r\nContent-Length: 3\r\nConnection: close\r\n\r\nbig'
  const server = createServer((socket) => socket.on('error', () => {}).once('data', () => socket.write(refusal)))
  await kit.apply([site('a.test', { port: await kit.listen(server) })])
  const headers = { host: 'a.test', 'content-length': 1 << 30 }
  const request = http.request({ host: '127.0.0.1', port: kit.ports.http, method: 'PUT', headers, agent: false })
  t.teardown(() => request.on('error', () => {}).destroy())
  request.write(Buffer.alloc(4 << 20))
  const [response] = (await once(request, 'response')) as [http.IncomingMessage]
  t.deepEqual([response.statusCode, (await response.toArray()).join('')], [413, 'big'])
})

proxyTest('WebSockets reach an h2c task by HTTP/1.1, and an h2c-only task by HTTP/2', async (t, kit) => {
  const h1 = http.createServer()
  new WebSocketServer({ server: h1 }).on('connection', (socket) => socket.on('error', () => {}).send('h1'))
  const h2 = http2.createServer({ settings: { enableConnectProtocol: true } })
  h2.on('stream', (stream: http2.ServerHttp2Stream, headers) => {
    stream.on('error', () => {}).respond({ ':status': 200 })
    // A text frame of two bytes.
    if (headers[':protocol'] === 'websocket') stream.write(Buffer.from('\x81\x02h2', 'latin1'))
    else stream.end('h2')
  })
  const [h1Port, h2Port] = [await kit.listen(h1), await kit.listen(h2)]
  // One port for both versions, told apart by HTTP/2's preface.
  const both = createServer((client) =>
    client.once('data', (first) => {
      const server = connect(first.toString().startsWith('PRI ') ? h2Port : h1Port, '127.0.0.1')
      server.write(first)
      client.on('error', () => server.destroy()).pipe(server)
      server.on('error', () => client.destroy()).pipe(client)
    }),
  )
  const port = await kit.listen(both)
  const greeting = async (): Promise<string> => {
    const socket = new WebSocket(`ws://127.0.0.1:${kit.ports.http}`, { headers: { host: 'a.test' } })
    const [message] = await once(socket, 'message')
    socket.terminate()
    return String(message)
  }
  // The first is in the configuration file, the others are added at runtime.
  for (const h2cOnly of [false, true, false]) {
    await kit.apply([site('a.test', { port, h2c: true, h2cOnly })])
    t.is((await kit.get('a.test')).body, 'h2')
    t.is(await greeting(), h2cOnly ? 'h2' : 'h1')
    t.is((await kit.get('a.test')).body, 'h2')
  }
})

proxyTest('an h2c task that is not ready loses its connections, also while its client stays', async (t, kit) => {
  let sessions = 0
  const server = http2.createServer((_, response) => response.end('h2'))
  server.on('session', (session) => {
    sessions++
    session.on('close', () => sessions--).on('error', () => {})
  })
  const domains = [site('a.test', { port: await kit.listen(server), h2c: true })]
  await kit.apply(domains)
  t.is((await kit.get('a.test')).body, 'h2')
  const client = http2.connect(`http://127.0.0.1:${kit.ports.http}`).on('error', () => {})
  t.teardown(() => client.destroy())
  t.is((await client.request({ ':authority': 'a.test' }).toArray()).join(''), 'h2')
  const stopping = NetworkEndpoint.create({ id: 'web', serviceId: 'web', address: '127.0.0.1', ready: false })
  await kit.apply(domains, { endpoints: [stopping] })
  await until('the task has no connections', () => sessions === 0)
  t.false(client.closed)
})

proxyTest('a wildcard matches one label, and an exact name wins, whatever the TLS server name', async (t, kit) => {
  const [any, own] = [await kit.task('any'), await kit.task('own')]
  const [cert, key] = ['cert', 'key'].map((name) => join(kit.dir, name)) as [string, string]
  const subject = ['-subj', '/CN=rsa', '-addext', 'subjectAltName=DNS:rsa.apps.test']
  execFileSync('openssl', ['req', '-x509', '-newkey', 'rsa:2048', '-nodes', '-keyout', key, '-out', cert, ...subject], {
    stdio: 'ignore',
  })
  const rsaCert = readFileSync(cert, 'utf8')
  const domains = [
    await withTls(site('*.apps.test', { port: any })),
    await withTls(site('own.apps.test', { port: own })),
    await withTls(site('api.apps.test', { port: own, path: '/v1' })),
    await withTls(
      site('admin.apps.test', { port: own, ...restricted({ serviceId: 'other', allow: ['192.0.2.0/24'] }) }),
    ),
  ]
  await kit.apply([])
  await kit.apply(domains)
  const get = async (host: string, servername = 'x.apps.test', trusted = ca): Promise<string | number> => {
    const { status, body } = await kit.getH2(host, {}, { servername, ca: trusted })
    return status === 200 ? body : status
  }
  t.is(await get('x.apps.test'), 'any')
  t.is(await get('Y.Apps.Test.:443'), 'any')
  t.is(await get('own.apps.test'), 'own')
  t.is(await get('x.apps.test', 'own.apps.test'), 'any')
  for (const host of ['admin.apps.test', 'ADMIN.apps.test.', 'admin.apps.test:443']) t.is(await get(host), 403)
  for (const host of ['api.apps.test', 'apps.test', 'a.b.apps.test', '.apps.test']) t.is(await get(host), 404, host)
  t.is((await kit.get('x.apps.test/a?b')).headers.location, 'https://x.apps.test/a?b')
  t.is((await kit.get('new.apps.test/.well-known/acme-challenge/token')).body, 'token.thumb')

  const rsa = { ...site('rsa.apps.test', { port: own }), https: true, pem: rsaCert + readFileSync(key, 'utf8') }
  await kit.apply([...domains, rsa])
  t.is(await get('rsa.apps.test', 'rsa.apps.test', rsaCert), 'own')
  await kit.apply(domains)
  t.is(await get('rsa.apps.test', 'rsa.apps.test'), 'any')
  await kit.apply(domains.slice(1))
  await t.throwsAsync(get('x.apps.test'))
})

proxyTest('without a task that answers, the status is 503 with Retry-After and a page', async (t, kit) => {
  const text = '<h1>Zurück um 9 ☕</h1>\r\n\n"%[src]" $HOME \\n # ; <<\n'
  const largest = text + 'x'.repeat(ERROR_PAGE_BYTES_MAX - Buffer.byteLength(text))
  const port = await freePort()
  const apply = (id: string, page: string) => {
    const own = [
      site('own.test', { serviceId: 'none', port, errorPageId: id }),
      site('refused.test', { port, errorPageId: id }),
    ]
    const files = page ? [GatewayFile.create({ id, page })] : []
    return kit.apply([site('plain.test', { serviceId: 'none', port }), ...own], { files })
  }
  await kit.apply([])
  await apply('first', text)
  const headers = { 'retry-after': '5', 'content-type': 'text/html; charset=utf-8', 'cache-control': 'no-store' }
  const plain = await kit.get('plain.test')
  t.like(plain, { status: 503, headers })
  t.regex(plain.body, /<h1>Service Unavailable<\/h1>/)
  for (const name of ['own.test', 'refused.test']) t.like(await kit.get(name), { status: 503, headers, body: text })
  // HAProxy counts a response after it has sent it.
  const counted = async () => (await kit.proxy.stats()).find((s) => s.domain === 'own.test')?.responses['5xx']
  t.is(await until('the response is counted', counted), 1)
  await apply('second', largest)
  t.true((await kit.getH2('own.test')).body === largest)
  await apply('removed', '')
  t.is((await kit.get('own.test')).body, plain.body)
})
