// Which stops wait for a hold, when the hold ends, and what is said where the label cannot work.
import test, { type ExecutionContext } from 'ava'
import {
  Deployment,
  FailingRoute,
  GatewaySpec,
  GatewayState,
  GatewayStatus,
  type NodeDescription,
  Service,
} from '#proto'
import { nullLogger } from '../../../src/common/index.js'
import { FEATURES } from '../../../src/common/rules/features.js'
import { failingDomainProblems } from '../../../src/manager/gateway/failing-domains.js'
import { admitHold, holdProblems } from '../../../src/manager/gateway/hold-checks.js'
import { HoldReconciler } from '../../../src/manager/gateway/hold-reconciler.js'
import { DomainReconciler } from '../../../src/manager/gateway/reconciler.js'
import { isRunning } from '../../../src/manager/objects/index.js'
import { startCluster } from '../support/cluster.js'
import { annotations, serviceSpec } from '../support/service-spec.js'

const HELD = { 'shoal.domain': 'shop.test', 'shoal.domain.hold': '30s' }

/** A stack behind the gateway n1, which never reports that it is drained. */
async function startShop(
  t: ExecutionContext,
  db: { labels?: Record<string, string>; replicas?: number } = {},
  webLabels: object = HELD,
) {
  const c = await startCluster(2)
  const modules = { store: c.store, clock: c.clock, logger: nullLogger }
  const loops = [new DomainReconciler(modules), new HoldReconciler(modules)]
  t.teardown(() => Promise.all(loops.map((loop) => loop.stop())))
  const describe = (fields: Partial<NodeDescription>) =>
    c.store.update((tx) => {
      const node = tx.get('node', 'n1')!
      tx.update('node', { ...node, description: { ...node.description!, ...fields } })
    })
  await describe({ features: [...FEATURES], gateway: GatewayStatus.create() })
  await c.store.update((tx) => {
    const spec = GatewaySpec.create({ constraints: ['node.id==n1'] })
    tx.update('cluster', { ...tx.cluster()!, gateway: GatewayState.create({ enabled: true, spec }) })
  })
  const create = (name: string, labels = {}, replicas = 1) =>
    c.createService(name, { replicas, spec: { annotations: annotations(name, labels) } })
  const ids = {
    web: await create('shop_web', webLabels),
    db: await create('shop_db', db.labels, db.replicas),
    other: await create('blog_db'),
  }
  await c.clock.advance(10_000)
  const route = () => c.store.view().get('domain', 'shop.test')!.routes[0]!
  /** Returns the id of a task that the update replaces. */
  const update = async (id: string): Promise<string> => {
    const [old] = c.running(id)
    await c.updateService(id, (spec) => ({ ...spec, task: { ...spec.task!, forceUpdate: 1 } }))
    await c.clock.advance(1000)
    return old!.id
  }
  const runs = (taskId: string): boolean => isRunning(c.store.view().get('task', taskId)!)
  return { c, ids, describe, route, update, runs }
}

test('a stop waits for running requests for at most 10 s, and the hold 5 s for a task without a health check', async (t) => {
  const { c, ids, route, update, runs } = await startShop(t)
  const old = await update(ids.db)
  await c.clock.advance(8000)
  t.true(runs(old))
  t.deepEqual(route().hold?.serviceIds, [ids.db])
  await c.clock.advance(4000)
  t.false(runs(old))
  t.is(c.running(ids.db).length, 1)
  t.not(route().hold, null)
  await c.clock.advance(5000)
  t.is(route().hold, null)
})

test('the leader holds nothing for the service itself, another stack, a second replica or the value none', async (t) => {
  for (const [service, db] of [
    ['web', {}],
    ['other', {}],
    ['db', { replicas: 2 }],
    ['db', { labels: { 'shoal.domain.hold': 'none' } }],
  ] as const) {
    const { c, ids, route, update } = await startShop(t, db)
    c.checks.push(() => t.is(route().hold, null))
    await update(ids[service])
    await c.clock.advance(5000)
    t.true(c.running(ids[service]).every((task) => task.spec?.forceUpdate === 1))
  }
})

test('a service that is stopped ends the hold, and its own route has none', async (t) => {
  const { c, ids, route, update, runs } = await startShop(t)
  const scaleToZero = (id: string) =>
    c.updateService(id, (spec) => ({ ...spec, mode: { ...spec.mode!, replicated: { replicas: 0 } } }))
  const old = await update(ids.db)
  await scaleToZero(ids.db)
  await c.clock.settle()
  t.false(runs(old))
  t.like(route(), { hold: null, holdLimitMs: 30_000 })
  await scaleToZero(ids.web)
  await c.clock.settle()
  t.is(route().holdLimitMs, 0)
})

test('a deployment of a stack that is no project holds only the routes with the label', async (t) => {
  for (const [label, limitMs] of [
    [undefined, 0],
    ['30s', 30_000],
  ] as const) {
    const labels = { 'shoal.domain': 'shop.test', ...(label && { 'shoal.domain.hold': label }) }
    const { c, ids, route, update } = await startShop(t, {}, labels)
    await c.store.update((tx) =>
      tx.create('deployment', Deployment.create({ id: 'd1', stack: 'shop', baseRevision: 1 })),
    )
    await update(ids.db)
    t.like(route(), { holdLimitMs: limitMs, isRestartPlanned: false })
    t.is(route().hold !== null, limitMs > 0)
  }
})

test('a gateway that cannot hold is a problem, and delays no stop', async (t) => {
  for (const [fields, cause] of [
    [
      { gateway: GatewayStatus.create({ lacksLua: true }) },
      /shop.test in a restart because its HAProxy .* without Lua/,
    ],
  ] as const) {
    const { c, ids, describe, update, runs } = await startShop(t)
    t.deepEqual(holdProblems(c.store.view(), 0), [])
    await describe(fields)
    t.regex(holdProblems(c.store.view(), 0)[0]!.cause, cause)
    t.false(runs(await update(ids.db)))
  }
})

test('a long hold is an outage of the domain', async (t) => {
  const { c, describe } = await startShop(t)
  const failingRoutes = [FailingRoute.create({ domain: 'shop.test', hasLongHold: true })]
  await describe({ gateway: GatewayStatus.create({ failingRoutes }) })
  const [problem] = failingDomainProblems(c.store.view(), 0)
  t.is(problem?.kind, 'domain_failing')
  t.regex(problem!.cause, /^keeps requests waiting on n1: service shop_web, or another one .* for over 15 s$/)
})

test('the label needs a duration and a domain', (t) => {
  const admit = (labels: Record<string, string>) => () =>
    admitHold(Service.create({ spec: serviceSpec('web', { labels }) }))
  t.notThrows(admit(HELD))
  t.notThrows(admit({ 'shoal.domain.hold': 'None' }))
  t.throws(admit({ ...HELD, 'shoal.domain.hold': '30' }), { message: /"30" is not a duration from 1s to 5m/ })
  t.throws(admit({ 'shoal.domain.hold': '30s' }), { message: /set it on the service that has shoal.domain/ })
})
