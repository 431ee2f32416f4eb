import test from 'ava'
import {
  Domain,
  DomainRoute,
  FailingRoute,
  GatewaySpec,
  GatewayState,
  GatewayStatus,
  RouteAccess,
  ServiceAction,
  ServiceSpec,
} from '#proto'
import { domainStatus } from '../../../src/common/rules/domain-status.js'
import { RESTRICTED_SERVICE_ID } from '../../../src/common/rules/gateway.js'
import { failingDomainProblems } from '../../../src/manager/gateway/failing-domains.js'
import { parseDomainLabels } from '../../../src/manager/gateway/labels.js'
import { type RouteSummary, summarizeDomain } from '../../../src/manager/gateway/summaries.js'
import { timestamp } from '../../../src/manager/objects/index.js'
import { startCluster } from '../support/cluster.js'

test('a domain that gateways report as failing is one problem, unless its service was stopped', async (t) => {
  const c = await startCluster(4)
  const serviceId = await c.createService('web')
  const failingRoutes = ['shop.test', 'removed.test'].map((domain) =>
    FailingRoute.create({ domain, hasConnectErrors: true }),
  )
  await c.store.update((tx) => {
    // A route with access rules has its service's id there.
    const access = RouteAccess.create({ serviceId, allow: ['192.0.2.0/24'] })
    const routes = [DomainRoute.create({ serviceId: RESTRICTED_SERVICE_ID, port: 81, access })]
    tx.create('domain', Domain.create({ id: 'shop.test', routes }))
    const spec = GatewaySpec.create({ constraints: ['node.id!=n4'] })
    tx.update('cluster', { ...tx.cluster()!, gateway: GatewayState.create({ enabled: true, spec }) })
    const gateway = GatewayStatus.create({ failingRoutes })
    for (const node of tx.list('node')) tx.update('node', { ...node, description: { ...node.description!, gateway } })
  })
  await c.lose('n3')
  const lines = (): string[] =>
    failingDomainProblems(c.store.view(), 0).map((p) => `${p.kind} ${p.subject.name}: ${p.cause}`)
  t.deepEqual(lines(), [
    'domain_failing shop.test: answers only with errors on n1, n2: the gateway cannot connect to port 81 of service web',
  ])
  const view = c.store.view()
  const [{ failingOn }] = summarizeDomain(
    view,
    view.get('domain', 'shop.test')!,
    timestamp(0),
    view.list('node').slice(0, 3),
  ).routes as [RouteSummary]
  t.deepEqual(failingOn, ['n1', 'n2'])
  const json = { Gateways: 3, TLS: 'none', ServedBy: ['n1'], Routes: [{ ReadyTasks: 1, FailingOn: failingOn }] }
  t.is(domainStatus(json as never, 0), 'failing')
  const report = (failure: Partial<FailingRoute>) =>
    c.store.update((tx) => {
      const gateway = GatewayStatus.create({
        failingRoutes: [FailingRoute.create({ domain: 'shop.test', ...failure })],
      })
      for (const node of tx.list('node')) tx.update('node', { ...node, description: { ...node.description!, gateway } })
    })
  await report({ isUnresponsive: true, hasResponseErrors: true })
  t.regex(lines().join(), /: answers no request on n1, n2: service web accepts connections, but has sent no response/)
  await report({ hasResponseErrors: true })
  t.regex(lines().join(), /: port 81 of service web sends invalid HTTP, or no response$/)
  await c.clock.advance(10_000)
  const remedy = (): string => failingDomainProblems(c.store.view(), 0)[0]!.remedy
  t.regex(remedy(), /^check that it speaks HTTP/)
  const { nodeId } = c.running(serviceId)[0]!
  await c.lose(nodeId)
  t.regex(remedy(), new RegExp(`^check node ${nodeId}, which had a task`))
  await c.clock.advance(30_000)
  await c.store.update((tx) => {
    const gateway = GatewayStatus.create({ failingRoutes })
    for (const node of tx.list('node')) tx.update('node', { ...node, description: { ...node.description!, gateway } })
  })
  t.regex(remedy(), /^errors from the failure of node n\d end by themselves/)
  await c.operate(serviceId, ServiceAction.SERVICE_STOP)
  t.deepEqual(lines(), [])
})

test('a check applies to the routes that have its path, and anything but a routed path is refused', (t) => {
  const checked = (domains: string, path: string): string[] => {
    const labels = { 'shoal.domain': domains, 'shoal.domain.check': path }
    const { routes } = parseDomainLabels(ServiceSpec.create({ annotations: { name: 'web', labels } }))!
    return routes.filter((route) => route.checkPath).map((route) => route.name)
  }
  t.deepEqual(checked('*.a.test,a.test,b.test/api,c.test:9000,d.test', '/up?db=1'), ['a.test', 'd.test'])
  t.deepEqual(checked('*.a.test/api', '/api'), ['*.a.test'])
  for (const path of ['up', 'http://a.test/up', '/a b', '/a\r\nb', '/ä', '/%', `/${'a'.repeat(255)}`])
    t.throws(() => checked('a.test', path), { message: /is not a path/ })
  t.throws(() => checked('a.test/api', '/apiary'), { message: /give a path below \/api/ })
  t.throws(() => checked('', '/up'), { message: /shoal.domain: it is missing/ })
})
