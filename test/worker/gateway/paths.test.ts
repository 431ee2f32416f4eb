// The paths that visitors use, as the real HAProxy counts them.
import http from 'node:http'
import test from 'ava'
import { PATHS_PER_ROUTE_MAX, type PathCount } from '../../../src/common/api/rehearsal.js'
import { parsePaths } from '../../../src/worker/gateway/haproxy-paths.js'
import { until } from '../../support/until.js'
import { proxyTest, site } from './proxy-kit.js'

proxyTest('the pages and the paths of API clients that have worked several times are remembered', async (t, kit) => {
  const server = http.createServer(({ url }, response) => {
    const headers = url === '/events' ? { 'content-type': 'text/event-stream' } : {}
    response.writeHead(Number(url!.slice(1)) || 200, { ...headers, connection: 'close' }).end()
  })
  await kit.apply([site('a.test', { port: await kit.listen(server), checkPath: '/health' })])
  const counted = ['/cart', '/302', '/a=b']
  const ignored = ['/404', '/500', '/search?q=1', '/app.JS', '/events', `/${'a'.repeat(250)}`]
  for (let i = 0; i < 3; i++) {
    for (const path of [...counted, ...ignored]) await kit.get(`a.test${path}`)
    await kit.get('a.test/account', { cookie: 'session=1' })
    await kit.get('a.test/api?secret=1', { authorization: 'Bearer 1' })
    await kit.get('a.test/401', { 'x-auth-token': '1' })
    await kit.get('a.test/xhr', { authorization: 'Bearer 1', 'user-agent': 'Mozilla/5.0 (X11, Linux)' })
    await kit.get('a.test/hook', {}, { method: 'POST' })
    await kit.proxy.check({ domain: 'a.test', path: '' }, new AbortController().signal)
  }
  for (const path of ['/cart', '/rare', '/rare']) await kit.get(`a.test${path}`)
  const routes = await kit.proxy.visitedPaths()
  const byPath = (paths: readonly PathCount[]) =>
    Object.fromEntries(paths.map(({ Path, Requests }) => [Path, Requests]))
  t.deepEqual(
    routes.map(({ Route, Paths, ApiPaths }) => [Route, byPath(Paths), byPath(ApiPaths)]),
    [['a.test', { '/cart': 4, '/302': 3, '/a=b': 3, '/account': 3, '/xhr': 3 }, { '/api': 3, '/hook': 3 }]],
  )
})

test('a path belongs to its longest route, which keeps only the most frequent ones', (t) => {
  const many = Array.from({ length: 40 }, (_, i) => `a.test/${i}`)
  const keys = ['a.test/apis', 'a.test/api', 'a.test/api/v1', 'a.test/\\x01', 'removed.test/', ...many]
  const table = keys.map((key, i) => `0x55: key=${key} use=0 exp=1000 gpc0=${100 - i}`).join('\n')
  const routes = ['', '/api'].map((path) => ({ domain: 'a.test', path }))
  const [root, api, ...others] = parsePaths({ pages: table, api: '' }, routes).map(({ Route, Paths }) => [
    Route,
    ...Paths.map((p) => p.Path),
  ])
  t.deepEqual([api, others], [['a.test/api', '/api', '/api/v1'], []])
  t.deepEqual([root!.slice(0, 3), root!.length], [['a.test', '/apis', '/0'], 1 + PATHS_PER_ROUTE_MAX])
})

proxyTest('the pages that browsers have opened are kept apart, by name, and outlast a reload', async (t, kit) => {
  const server = http.createServer(({ url }, response) => {
    response.writeHead(Number(url!.slice(1)) || 200, { connection: 'close' }).end()
  })
  const domains = [site('*.a.test', { port: await kit.listen(server) })]
  await kit.apply(domains)
  const browser = { accept: 'text/html,application/xhtml+xml,*/*;q=0.8' }
  for (let i = 0; i < 3; i++) {
    for (const path of ['/cart', '/about', '/302', '/cart?page=2']) await kit.get(`x.a.test${path}`, browser)
    await kit.get('x.a.test/cron', { accept: '*/*' })
    await kit.get('x.a.test/order', browser, { method: 'POST' })
    await kit.get('y.a.test/other', browser)
  }
  const opened = async (): Promise<string> => {
    const [{ Host, Pages = [] } = {}] = await kit.proxy.visitedPaths()
    return [Host, ...Pages.map(({ Path, Requests }) => `${Path} ${Requests}`).sort()].join()
  }
  const expected = 'x.a.test,/about 3,/cart 3'
  t.is(await opened(), expected)
  // HAProxy 2.6 passes its tables on only when its own wait for a peer has ended, some seconds after its start.
  const version = /^Version: (\d+\.\d+)/m.exec(await kit.command('show info'))![1]
  if (version === '2.6') return
  const pid = await kit.pid()
  await kit.apply(domains, { trustedProxies: ['10.0.0.0/8'] })
  t.not(await kit.pid(), pid)
  await until('the new process has the pages', async () => (await opened()) === expected)
})
