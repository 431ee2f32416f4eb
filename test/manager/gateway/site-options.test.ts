// What managers accept and store of headers, redirects to URLs, rate limits, compression and maintenance mode.
import test from 'ava'
import { ProjectCopy, ProjectRecord } from '#proto'
import { STACK_LABEL } from '../../../src/common/index.js'
import { labelClaims, labelsWithoutClaims } from '../../../src/common/rules/domain-claims.js'
import { FEATURES } from '../../../src/common/rules/features.js'
import { requireStoredFeatures } from '../../../src/manager/derived-state/stored-features.js'
import { parseDomainLabels } from '../../../src/manager/gateway/labels.js'
import { MAINTENANCE_TIMEOUT_MS } from '../../../src/manager/gateway/options.js'
import { withoutRedirectedPaths } from '../../../src/manager/gateway/redirect-checks.js'
import { ignoredOptionProblems } from '../../../src/manager/gateway/route-options.js'
import { maintenanceProblems } from '../../../src/manager/gateway/stack-maintenance.js'
import { domainWarnings } from '../../../src/manager/gateway/validate.js'
import { named, spec } from '../control/lab.js'
import { DomainLab, NODE_ID } from './lab.js'

const OLD_FEATURES = FEATURES.filter((name) => name !== 'gateway-site-options')

const labelsOf = (options: Record<string, string> = {}, name = 'a.test'): Record<string, string> => ({
  [STACK_LABEL]: 'shop',
  'shoal.domain': name,
  ...Object.fromEntries(Object.entries(options).map(([key, value]) => [`shoal.domain.${key}`, value])),
})
const specOf = (options: Record<string, string>) => spec({ annotations: named('shop_web', labelsOf(options)) })

const setFeatures = (lab: DomainLab, features: readonly string[]): Promise<void> =>
  lab.store.update((tx) => {
    const node = tx.get('node', NODE_ID)!
    tx.update('node', { ...node, description: { ...node.description!, features: [...features] } })
  })

test('the labels are normalized, and a wrong value is refused with its remedy', (t) => {
  const options = {
    compress: ' ALL\n',
    'rate-limit': '600/M',
    headers: '\ufeffX-Frame-Options:  DENY \r\n\r\n  Server:\r\nLink: <a>; rel=x, <b>\n',
    redirect: 'www.a.test, A.test/Old/=HTTPS://b.test/ü?q=1\n  c.test=http://b.test:81',
  }
  t.like(parseDomainLabels(specOf(options)), {
    compression: 'all',
    rateLimit: { requests: 600, periodSeconds: 60 },
    headers: [
      { name: 'x-frame-options', value: 'DENY' },
      { name: 'server', value: '' },
      { name: 'link', value: '<a>; rel=x, <b>' },
    ],
    redirects: ['www.a.test'],
    urlRedirects: [
      { name: 'a.test', path: '/Old', url: 'https://b.test/%C3%BC?q=1' },
      { name: 'c.test', path: '', url: 'http://b.test:81/' },
    ],
  })
  const cases: [Record<string, string>, RegExp][] = [
    [{ compress: 'true' }, /"true" is not one of auto/],
    ...['100', '0/s', '5/h', '1000001/m'].map((rate): (typeof cases)[number] => [
      { 'rate-limit': rate },
      /is not a rate: .* 600\/m/,
    ]),
    [{ headers: 'X-Frame-Options=DENY' }, /is not NAME: VALUE/],
    [{ headers: 'X-A: 1\rX-B: 2' }, /not printable ASCII/],
    [{ headers: 'X-A: 1\nx-a: 2' }, /x-a is listed twice/],
    [{ headers: `X-A: ${'a'.repeat(3000)}` }, /at most 30 with 3000 bytes/],
    [{ headers: 'Strict-Transport-Security: 31536000' }, /max-age=31536000/],
    ...['Content-Length', 'Transfer-Encoding', 'content-encoding', 'Connection', 'Upgrade'].map(
      (name): (typeof cases)[number] => [{ headers: `${name}: 1` }, /cannot be set/],
    ),
    [{ redirect: '/old=https://b.test' }, /is not NAME\[\/PATH\]=URL: begin with the domain/],
    [{ redirect: 'a.test/old' }, /is not NAME\[\/PATH\]=URL/],
    [{ redirect: 'a.test/old=/new' }, /"\/new" is not a URL .* https:\/\/a\.test\/new/],
    [{ redirect: 'a.test/old=javascript:x' }, /is not a URL/],
    [{ redirect: 'a.test/old=https://u:secret@b.test' }, /^(?!.*secret).*has a user or password/],
    [{ redirect: 'a.test/old=https://a.test/old/?x' }, /would redirect to itself/],
    [{ redirect: 'a.test/.shoal=https://b.test' }, /redirect: paths below \/\.shoal are reserved/],
    [{ redirect: 'a.test=https://b.test' }, /listed twice, or is also in shoal\.domain/],
    [{ redirect: 'b.test,b.test/x=https://c.test' }, /b\.test is listed twice/],
  ]
  for (const [given, message] of cases) t.throws(() => parseDomainLabels(specOf(given)), { message })
})

test("a redirect's source is a claim, which stays in its own label", (t) => {
  const labels = labelsOf({ redirect: 'www.a.test,a.test/old=https://b.test:81/x' }, 'a.test,c.test')
  const claims = labelClaims(labels)
  t.deepEqual(
    claims.map(({ name, path }) => `${name} ${path}`),
    ['a.test ', 'c.test ', 'www.a.test null', 'a.test /old'],
  )
  t.deepEqual(labelsWithoutClaims(labels, [claims[1]!])(labels), { ...labels, 'shoal.domain': 'a.test' })
})

test('a redirect is a route with one owner, and a loop gets a warning', async (t) => {
  const lab = await DomainLab.create(t)
  await lab.enable()
  const redirect = 'www.a.test, a.test/old=https://a.test/new, c.test=https://a.test'
  const { id } = await lab.service('shop_web', labelsOf({ redirect, headers: 'X-A: 1', 'rate-limit': '5/s' }))
  const options = { stack: 'shop', headers: [{ name: 'x-a', value: '1' }] }
  t.like(await lab.until('a.test', (d) => d), {
    routes: [{ options: { ...options, rateLimit: { requests: 5, periodSeconds: 1 } } }],
    redirects: [{ path: '/old', url: 'https://a.test/new', serviceId: id, options: { ...options, rateLimit: null } }],
  })
  t.like(await lab.until('www.a.test', (d) => d), { redirectTo: 'a.test', redirects: [{ url: '', options }] })
  t.deepEqual(domainWarnings(lab.store.view(), id), [])
  for (const labels of [
    labelsOf({}, 'a.test/old'),
    labelsOf({ redirect: 'a.test=https://b.test' }, 'b.test'),
    labelsOf({ redirect: 'c.test' }, 'b.test'),
  ])
    await t.throwsAsync(lab.service('shop_other', labels), { message: /already in use by service shop_web/ })
  const other = await lab.service('shop_other', labelsOf({ redirect: 'a.test/new=https://www.a.test/old' }, 'c.test/x'))
  t.regex(domainWarnings(lab.store.view(), other.id).join(), /a\.test\/new redirects in a loop/)
})

test('a rehearsal does not request the visited paths that the release redirects', (t) => {
  const counts = (...paths: string[]) => paths.map((Path) => ({ Path, Requests: 3 }))
  const reports = [
    { Route: 'a.test', Paths: counts('/old', '/old/1', '/older'), ApiPaths: counts('/old/api') },
    { Route: 'a.test/old/kept', Paths: counts('/old/kept/1'), ApiPaths: [] },
  ]
  t.deepEqual(withoutRedirectedPaths(reports, [specOf({ redirect: 'a.test/old=https://b.test' })]), [
    { Route: 'a.test', Paths: counts('/older'), ApiPaths: [] },
    reports[1],
  ])
})

test("a sealed copy's responses tell search engines not to index it", async (t) => {
  const lab = await DomainLab.create(t)
  await lab.service('shop_web', labelsOf({ headers: 'X-Robots-Tag: all' }))
  await lab.until('a.test', (d) => d.routes[0])
  await lab.store.update((tx) =>
    tx.create('projectRecord', ProjectRecord.create({ id: 'shop', copy: ProjectCopy.create() })),
  )
  await lab.until('a.test', (d) => d.routes[0]!.options!.headers[0]!.value !== 'all' || null)
  t.deepEqual(lab.domain('a.test')!.routes[0]!.options!.headers, [{ name: 'x-robots-tag', value: 'noindex, nofollow' }])
})

test('the labels and maintenance mode are refused until all managers and gateways have them', async (t) => {
  const lab = await DomainLab.create(t)
  await setFeatures(lab, OLD_FEATURES)
  await lab.enable()
  await lab.service('shop_web', labelsOf({ redirect: 'www.a.test' }))
  t.is((await lab.until('a.test', (d) => d.routes[0])).options, null)
  const areRefused = async (message: RegExp): Promise<void> => {
    const cases: Record<string, string>[] = [
      { compress: 'none' },
      { headers: 'X-A: 1' },
      { 'rate-limit': '1/s' },
      { redirect: 'c.test=https://a.test' },
    ]
    for (const options of cases)
      await t.throwsAsync(lab.service('shop_other', labelsOf(options, 'b.test')), { message })
    await t.throwsAsync(lab.gateway.setMaintenance({ stack: 'shop', enabled: true, allow: [] }), { message })
  }
  await areRefused(/on all managers: upgrade or demote m1/)
  await setFeatures(lab, FEATURES)
  t.is((await lab.until('a.test', (d) => d.routes[0]!.options)).stack, 'shop')
  t.notThrows(() => requireStoredFeatures(lab.store.view(), 'w1', OLD_FEATURES))

  await lab.service('shop_api', labelsOf({ 'rate-limit': '1/s' }, 'api.test'))
  await lab.until('api.test', (d) => d.routes[0])
  t.throws(() => requireStoredFeatures(lab.store.view(), 'w1', OLD_FEATURES), { code: 'nodeTooOld' })
  await lab.control.node({}, { hostname: 'w1', features: OLD_FEATURES })
  await lab.store.update((tx) => {
    const cluster = tx.cluster()!
    const gateway = cluster.gateway!
    tx.update('cluster', {
      ...cluster,
      gateway: { ...gateway, spec: { ...gateway.spec!, constraints: ['node.labels.edge!=no'] } },
    })
  })
  await areRefused(/on all gateways: upgrade w1/)
  t.like(ignoredOptionProblems(lab.store.view(), 0), [
    { cause: 'ignores the label shoal.domain.rate-limit, since its Shoal is older' },
  ])
})

test('compress=all gets a warning while a gateway cannot compress', async (t) => {
  const lab = await DomainLab.create(t)
  await lab.enable()
  const { id } = await lab.service('shop_web', labelsOf({ compress: 'all' }))
  await lab.report({ revision: 1, proxyVersion: '2.8.5' })
  t.regex(domainWarnings(lab.store.view(), id).join(), /nothing is compressed on m1: install HAProxy 3\.0/)
  await lab.report({ revision: 1, proxyVersion: '3.0.11' })
  t.deepEqual(domainWarnings(lab.store.view(), id), [])
})

test('maintenance mode waits for the gateways, covers later routes, and is a problem until it is off', async (t) => {
  const lab = await DomainLab.create(t)
  await lab.enable()
  await lab.service('shop_web', labelsOf({ tls: 'none' }))
  await lab.service('blog_web', { ...labelsOf({ tls: 'none' }, 'blog.test'), [STACK_LABEL]: 'blog' })
  const set = (enabled: boolean, allow: string[] = [], stack = 'shop') =>
    lab.gateway.setMaintenance({ stack, enabled, allow })
  const maintenanceOf = (name: string) => lab.until(name, (d) => d.routes[0]!.options!.maintenance)
  await t.throwsAsync(set(true, [], 'shpo'), { message: /stack "shpo" not found/ })
  await t.throwsAsync(set(true, ['']), { message: /"" is not an IP address/ })

  const turnedOn = set(true, ['192.0.2.7', '10.1.2.3/8'])
  t.deepEqual((await maintenanceOf('a.test')).allow, ['192.0.2.7/32', '10.0.0.0/8'])
  await lab.report({ revision: 1, domainsVersion: lab.domain('a.test')!.meta!.version!.index })
  t.deepEqual(await turnedOn, [])
  t.is(lab.domain('blog.test')!.routes[0]!.options!.maintenance, null)
  await lab.enable({ email: 'ops@example.com' })
  await lab.service('shop_api', labelsOf({ tls: 'none' }, 'api.test'))
  await maintenanceOf('api.test')
  t.like(maintenanceProblems(lab.store.view(), 0), [{ kind: 'stack_in_maintenance', subject: { name: 'shop' } }])

  const turnedOff = set(false)
  await lab.until('a.test', (d) => d.routes[0]!.options!.maintenance === null || null)
  await lab.clock.advance(MAINTENANCE_TIMEOUT_MS)
  t.deepEqual(await turnedOff, ['m1'])
  t.deepEqual(maintenanceProblems(lab.store.view(), 0), [])
})
