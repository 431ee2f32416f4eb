import { createHash, randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { buffer, text } from 'node:stream/consumers'
import test, { type ExecutionContext } from 'ava'
import { Api } from '../../src/cli/api.js'
import { Negotiation } from '../../src/cli/negotiation.js'
import { isUnknownRoute } from '../../src/common/api/engine-client.js'

const hash = (bytes: Buffer): string => createHash('sha256').update(bytes).digest('hex')

/** Checks versions as dockerd does, which also closes a refused upload and has no headers for unknown routes. */
async function daemon(t: ExecutionContext, max: string, { name = 'Docker', min = '1.24', fixed = '' } = {}) {
  const seen: string[] = []
  const server = createServer(async (request, response) => {
    const url = decodeURIComponent(request.url!)
    seen.push(url)
    if (url.includes('/shoal/')) return void response.writeHead(404).end('{"message":"page not found"}')
    response.setHeader('Api-Version', max).setHeader('Server', `${name}/1 (linux)`)
    const version = url.slice(2, 6)
    if (version > max || version < min) {
      const limit =
        version > max ? `new. Maximum supported API version is ${max}` : `old. Minimum supported API version is ${min}`
      return void response
        .writeHead(400, { Connection: 'close' })
        .end(`{"message":"client version ${version} is too ${limit}"}`)
    }
    const body = await buffer(request)
    if (url.endsWith('/reset')) return void request.socket.destroy()
    response.statusCode = url.endsWith('/bad') ? 400 : 200
    response.end(url.endsWith('/load') ? hash(body) : body)
  })
  const path = join(tmpdir(), `shoal-version-${randomBytes(6).toString('hex')}.sock`)
  await once(server.listen(path), 'listening')
  t.teardown(() => server.close().closeAllConnections())
  return { seen, api: new Api({ host: `unix://${path}`, tls: null }, {}, null, new Negotiation(fixed)) }
}

const CALLS: Readonly<Record<string, (api: Api) => Promise<unknown>>> = {
  GET: (api) => api.get('/a'),
  HEAD: (api) => api.head('/a'),
  POST: (api) => api.post('/a', { body: { a: 1 } }),
  'an upload': (api) => api.put('/a', { stream: Readable.from(['a']) }),
  'a stream': async (api) => text(await api.stream('GET', '/a')),
  'a hijacked stream': async (api) => (await api.hijack('/a', { stdin: false })).on('error', () => {}),
}
for (const [what, call] of Object.entries(CALLS))
  test(`${what} takes one request with shoald, and is repeated once for an older dockerd`, async (t) => {
    for (const max of ['1.50', '1.52', '1.55']) {
      const { api, seen } = await daemon(t, max, { name: 'Shoal' })
      await call(api)
      t.deepEqual(seen, ['/v1.50/a'])
    }
    const { api, seen } = await daemon(t, '1.45')
    await call(api)
    await call(api)
    t.deepEqual(
      seen.filter((url) => !url.endsWith('_ping')),
      ['/v1.50/a', '/v1.45/a', '/v1.45/a'],
    )
  })

test('a large upload arrives whole, also if it was refused first', async (t) => {
  const chunks = Array.from({ length: 300 }, () => randomBytes(65536))
  for (const max of ['1.45', '1.50']) {
    const { api } = await daemon(t, max)
    t.is(await api.post('/images/load', { stream: Readable.from(chunks) }), hash(Buffer.concat(chunks)))
  }
})

test('concurrent first requests all succeed, with a lower maximum or a higher minimum', async (t) => {
  for (const { api } of [await daemon(t, '1.41'), await daemon(t, '1.60', { min: '1.52' })])
    t.deepEqual(await Promise.all([1, 2].map((n) => api.post('/a', { body: { n } }))), [{ n: 1 }, { n: 2 }])
})

test('a request that fails for another reason is not repeated', async (t) => {
  for (const path of ['/bad', '/reset']) {
    const { api, seen } = await daemon(t, '1.55')
    await t.throwsAsync(api.post(path, { stream: Readable.from(['a']) }))
    t.is(seen.filter((url) => url.endsWith(path)).length, 1)
  }
})

test('SHOAL_API_VERSION turns negotiation off', async (t) => {
  const { api, seen } = await daemon(t, '1.45', { fixed: ' v1.47 ' })
  await t.throwsAsync(api.get('/a'), { message: /1.47 is too new/ })
  await t.throwsAsync(api.get('/images/a/json', { platform: 'linux' }), {
    message: '--platform requires API version 1.49, but SHOAL_API_VERSION is 1.47: raise or unset it',
  })
  t.deepEqual(seen, ['/v1.47/a'])
  t.throws(() => new Negotiation('latest'), { message: /invalid SHOAL_API_VERSION "latest"/ })
})

test('an option that the version lacks is refused', async (t) => {
  const { api, seen } = await daemon(t, '1.41')
  const body = { HostConfig: { Mounts: [{}, { VolumeOptions: { Subpath: 'a' } }] } }
  await t.throwsAsync(api.post('/containers/create', { body }), {
    message: /^volume-subpath requires API version 1.45, .* has 1.41/,
  })
  await t.throwsAsync(api.post('/networks/create', { body: { EnableIPv4: false } }), { message: /^--ipv4=false/ })
  await t.throwsAsync(api.post('/volumes/prune'), { message: /only anonymous volumes requires/ })
  t.deepEqual(seen, ['/v1.50/containers/create'])
})

test('an option that an earlier version has in another form is converted', async (t) => {
  const { api, seen } = await daemon(t, '1.41')
  const body = { NetworkingConfig: { EndpointsConfig: { a: { MacAddress: 'm' } } } }
  t.like(await api.post('/containers/create', { body }), { MacAddress: 'm' })
  t.like(await api.post('/networks/create'), { CheckDuplicate: true })
  await api.post('/volumes/prune', { query: { filters: { all: ['true'], label: ['a'] } } })
  t.is(seen.at(-1), '/v1.41/volumes/prune?filters={"label":["a"]}')
})

test('swap of a service is sent with the version at which the daemon has it', async (t) => {
  const create = async (max: string, name: string): Promise<string | undefined> => {
    const { api, seen } = await daemon(t, max, { name })
    await api.post('/services/create', { body: { TaskTemplate: { Resources: { SwapBytes: 0 } } } })
    return seen.at(-1)
  }
  t.is(await create('1.50', 'Shoal'), '/v1.50/services/create')
  t.is(await create('1.54', 'Docker'), '/v1.52/services/create')
  await t.throwsAsync(create('1.51', 'Docker'), { message: /^--memory-swap requires API version 1.52/ })
})

test("with dockerd, Shoal's own routes and options say what they need", async (t) => {
  const message = /needs a Shoal daemon, but the daemon at .* is dockerd$/
  t.true(isUnknownRoute(await t.throwsAsync((await daemon(t, '1.45')).api.get('/shoal/domains'), { message })))
  const { api, seen } = await daemon(t, '1.51')
  await t.throwsAsync(api.post('/services/create', { body: { Schedule: { Cron: '@daily' } } }), { message })
  t.deepEqual(seen, ['/v1.50/_ping'])
})
