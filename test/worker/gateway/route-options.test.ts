// Response headers, redirects, rate limits and maintenance mode with the real HAProxy.
import http from 'node:http'
import { DomainRedirect, GatewayFile, RouteHold, type ServedDomain, StackMaintenance } from '#proto'
import { parseUrlRedirect } from '../../../src/common/rules/domain-redirect.js'
import { parseHeaders, parseRateLimit } from '../../../src/common/rules/route-options.js'
import { until } from '../../support/until.js'
import { basic, htpasswd, type ProxyKit, proxyTest, restricted, site, usersFile, withOptions } from './proxy-kit.js'

const BEHIND_PROXY = { trustedProxies: ['127.0.0.1/32'] }
const HTTPS = { 'x-forwarded-proto': 'https' }
const from = (address: string): http.OutgoingHttpHeaders => ({ 'x-forwarded-for': address })
const withHeaders = (label: string) => withOptions({ headers: parseHeaders(label) })

const redirecting = (domain: ServedDomain, ...entries: string[]): ServedDomain => ({
  ...domain,
  redirects: entries.map((entry) => DomainRedirect.create({ ...parseUrlRedirect(entry), serviceId: 'web' })),
})

/** Returns the status of the gateway's own check of a route. */
const checkStatus = (kit: ProxyKit, path = '/'): Promise<number | null> =>
  kit.proxy.check({ domain: 'a.test', path: '' }, new AbortController().signal, path)

proxyTest('headers are set, replaced and removed without a reload, and their values stay text', async (t, kit) => {
  const own = ['x-powered-by', 'PHP', 'x-frame-options', 'a', 'x-frame-options', 'b']
  const port = await kit.listen(
    http.createServer((_, response) => response.writeHead(200, own).end('x'.repeat(500_000))),
  )
  await kit.apply([site('a.test', { port }), site('b.test', { port })])
  const pid = await kit.pid()
  const odd = String.raw`default-src 'self'; clear map routes.map; "b" %[src] #c \ $HOME a:b`
  // The label has its largest size, and the body fills HAProxy's buffer.
  const long = 'v'.repeat(2800)
  const label = `Content-Security-Policy: ${odd}\nX-Frame-Options: DENY\nX-Powered-By:\nX-Robots-Tag: ${odd.slice(20)}\nX-Long: ${long}`
  await kit.apply([site('a.test', { port, ...withHeaders(label) }), site('b.test', { port })])
  for (const reply of [await kit.get('a.test'), await kit.getH2('a.test')])
    t.like(reply.headers, {
      'content-security-policy': odd,
      'x-frame-options': 'DENY',
      'x-powered-by': undefined,
      'x-robots-tag': odd.slice(20),
      'x-long': long,
    })
  t.is((await kit.get('b.test')).headers['x-powered-by'], 'PHP')
  await kit.apply([site('a.test', { port, ...withHeaders('X-Frame-Options: SAMEORIGIN') })])
  t.like((await kit.get('a.test')).headers, { 'x-frame-options': 'SAMEORIGIN', 'x-robots-tag': undefined })
  t.is(await kit.pid(), pid)
})

proxyTest("HSTS is in the gateway's own responses and redirects too, and only by HTTPS", async (t, kit) => {
  const hsts = withHeaders('Strict-Transport-Security: max-age=60; includeSubDomains')
  const www = { ...site('www.a.test'), redirectTo: 'https://a.test', redirects: [DomainRedirect.create(hsts)] }
  const routes = [
    { port: await kit.task(), ...hsts },
    { path: '/down', serviceId: 'none', port: 1, ...hsts },
  ]
  await kit.apply([site('a.test', ...routes), www], BEHIND_PROXY)
  for (const [target, status] of [
    ['a.test', 200],
    ['a.test/down', 503],
    ['www.a.test/x', 308],
  ] as const) {
    t.like(await kit.get(target, HTTPS), {
      status,
      headers: { 'strict-transport-security': 'max-age=60; includeSubDomains' },
    })
    t.like(await kit.get(target), { status, headers: { 'strict-transport-security': undefined } })
  }
})

proxyTest('a redirect keeps the rest of the path and the query, and changes without a reload', async (t, kit) => {
  const port = await kit.task('app')
  const domain = site('a.test', { port }, { port, path: '/old/kept' })
  await kit.apply([domain])
  const pid = await kit.pid()
  await kit.apply([
    redirecting(domain, 'a.test/old=https://a.test/new/', 'a.test/v1.0=http://b.test:81/x;%[src]?y=1;z#top'),
    redirecting(site('c.test'), 'c.test=https://b.test'),
    redirecting(site('*.d.test'), '*.d.test=https://b.test/welcome'),
  ])
  const locations = {
    'a.test/old': 'https://a.test/new/',
    'a.test/old?': 'https://a.test/new/',
    'a.test/old/': 'https://a.test/new/',
    'a.test/old/a%20b/|c/?q=1&r': 'https://a.test/new/a%20b/|c/?q=1&r',
    'a.test/v1.0': 'http://b.test:81/x;%[src]?y=1;z#top',
    'a.test/v1.0/a?q': 'http://b.test:81/x;%[src]/a?y=1;z&q#top',
    'c.test': 'https://b.test/',
    'c.test//other.test?q': 'https://b.test//other.test?q',
    'x.d.test': 'https://b.test/welcome',
    'x.d.test/a': 'https://b.test/welcome/a',
  }
  for (const [target, location] of Object.entries(locations))
    t.like(await kit.get(target), { status: 308, headers: { location } }, target)
  for (const target of ['a.test/older', 'a.test/old/kept/a', 'a.test']) t.is((await kit.get(target)).body, 'app')
  t.is(await checkStatus(kit, '/old'), 200)
  await kit.apply([domain])
  t.is((await kit.get('a.test/old')).body, 'app')
  t.is(await kit.pid(), pid)
})

proxyTest('a rate limit counts each client behind a trusted proxy, and changes without a reload', async (t, kit) => {
  const port = await kit.task()
  const apply = (rate: string): Promise<void> =>
    kit.apply(
      [site('a.test', { port, ...withOptions({ rateLimit: parseRateLimit(rate) }) }), site('b.test', { port })],
      BEHIND_PROXY,
    )
  const statuses = (addresses: readonly string[]): Promise<number[]> =>
    Array.fromAsync(addresses, (address) => kit.status('a.test/page', from(address)))
  await apply('none')
  const pid = await kit.pid()
  t.deepEqual(await statuses(Array(3).fill('192.0.2.1')), [200, 200, 200])
  await apply('2/m')
  t.deepEqual(await statuses([...Array(3).fill('192.0.2.1'), '192.0.2.2']), [200, 200, 429, 200])
  t.deepEqual(await statuses(['2001:db8::1', '2001:db8::2', '2001:db8::3', '2001:db8:0:1::1']), [200, 200, 429, 200])
  t.is((await kit.get('a.test', from('192.0.2.1'))).headers['retry-after'], '60')
  t.is(await kit.status('b.test', from('192.0.2.1')), 200)
  for (let i = 0; i < 4; i++) t.is(await checkStatus(kit), 200)
  t.regex(await kit.command('show table paths'), /key=a\.test\/page /)
  await apply('2/s')
  const refused = await until('a request is refused', async () => {
    const reply = await kit.get('a.test', from('192.0.2.3'))
    return reply.status === 429 && reply
  })
  t.like(refused, { headers: { 'retry-after': '1' } })
  await apply('100/m')
  t.deepEqual(await statuses(['192.0.2.1']), [200])
  t.is(await kit.pid(), pid)
})

proxyTest('a held request counts once for the rate limit, and wrong passwords keep their own limit', async (t, kit) => {
  const route = { port: await kit.task(), holdLimitMs: 60_000, ...withOptions({ rateLimit: parseRateLimit('2/m') }) }
  const files = [usersFile('u', htpasswd('ann', 'secret', '-s'))]
  const guarded = site('b.test', { ...route, ...restricted({ usersId: 'u' }) })
  await kit.apply([site('a.test', { ...route, hold: RouteHold.create({ id: 'h1' }) }), guarded], { files })
  const held = kit.status('a.test')
  await until('it is held', async () => (await kit.command('show table waiting')).includes('conn_cur=1'))
  await kit.apply([site('a.test', route), guarded], { files })
  t.deepEqual([await held, await kit.status('a.test'), await kit.status('a.test')], [200, 200, 429])
  t.is(await kit.status('b.test', basic('ann', 'wrong')), 401)
  t.regex(await kit.command('show table failures'), /key=127\.0\.0\.1/)
})

proxyTest(
  'in maintenance mode only named addresses and checks reach tasks, and access rules still apply',
  async (t, kit) => {
    const port = await kit.task('app')
    const files = [GatewayFile.create({ id: 'p', page: 'Back soon' }), usersFile('u', htpasswd('ann', 'secret', '-s'))]
    const apply = (allow: string[] | null, hold: RouteHold | null = null): Promise<void> => {
      const options = withOptions({ stack: 'shop', maintenance: allow && StackMaintenance.create({ allow }) })
      const domains = [
        site('a.test', { port, errorPageId: 'p', holdLimitMs: 60_000, hold, ...options }),
        site('b.test', { port, ...restricted({ usersId: 'u' }), ...options }),
        site('other.test', { port, serviceId: 'other' }),
      ]
      return kit.apply(domains, { files, ...BEHIND_PROXY })
    }
    await apply(null)
    const pid = await kit.pid()
    await apply(['192.0.2.0/25', '2001:db8::/32'])
    for (const address of ['192.0.2.200', '2001:db9::1', 'unknown'])
      t.like(await kit.get('a.test/x', from(address)), {
        status: 503,
        body: 'Back soon',
        headers: { 'retry-after': '5' },
      })
    t.is(await kit.status('a.test', {}, { method: 'POST' }), 503)
    t.regex((await kit.get('b.test', basic('ann', 'secret'))).body, /temporarily unavailable/)
    for (const address of ['192.0.2.1', '2001:db8::1']) t.is((await kit.get('a.test', from(address))).body, 'app')
    t.is(await kit.status('b.test', from('192.0.2.1')), 401)
    t.is(await kit.status('b.test', { ...from('192.0.2.1'), ...basic('ann', 'secret') }), 200)
    t.is(await kit.status('other.test'), 200)
    t.is(await checkStatus(kit), 200)
    t.deepEqual(
      (await kit.proxy.stats()).map(({ responses }) => responses['5xx']),
      [0, 0, 0],
    )
    await until('the log has the stack', () => /"GET \/x [^"]*" 503 .* shop "/.test(kit.log))
    await apply([], RouteHold.create({ id: 'h1' }))
    t.is(await kit.status('a.test', from('192.0.2.1')), 503)
    await apply(null)
    t.is((await kit.get('a.test')).body, 'app')
    t.is(await kit.pid(), pid)
  },
)
