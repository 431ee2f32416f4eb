// The leader's holds with two domains, two gateways and two replicas (docs/internals/gateway.md, "Holds").
import * as proto from '#proto'
import { planHolds } from '../../../src/manager/gateway/hold-plan.js'
import type { Transaction } from '../../../src/manager/store/index.js'
import { domain, gateways } from '../support/project.js'
import * as s from '../support/state.js'
import { all, type Change, minutesAgo, NOW } from '../support/state.js'
import { testTable } from '../support/table.js'

const NAMES = ['web', 'api']
const HOLD_IDS = NAMES.map((name) => `shop_${name}/${NOW}`)
const HEALTHY = { container: { healthcheck: proto.HealthConfig.create({ test: ['CMD', 'true'] }) } }

/** The domains of shop. They are held since that time for these services. */
const routes = (serviceIds: string[] = [], sinceMs = NOW): Change =>
  all(
    ...NAMES.map((name) =>
      domain(`${name}.example`, {
        serviceId: `shop_${name}`,
        holdLimitMs: 60_000,
        hold: serviceIds.length > 0 ? { id: `shop_${name}/${sinceMs}`, sinceMs, serviceIds } : null,
      }),
    ),
  )
const served = (name: string): Change =>
  s.service(name, [], { labels: { 'shoal.domain': 'a.example:80', 'shoal.domain.hold': '60s' } })
const asking = (id: string, seconds = 0): Change =>
  s.task(id, 'w1', { hold: { since: minutesAgo(seconds / 60), isDrained: false } })
const SHOP = [
  ...['shop_web', 'shop_api', 'blog_web'].map(served),
  s.service('shop_db', [], { ...HEALTHY, replicas: 2 }),
  s.service('shop_cache'),
  domain('blog.example', { serviceId: 'blog_web', holdLimitMs: 60_000 }),
  routes(),
  gateways(),
]

/** Applies one plan. Returns the held domains with the services that they wait for, and the tasks that may stop. */
function step(tx: Transaction): string {
  const tasks = (): proto.Task[] =>
    tx
      .list('service')
      .flatMap(({ id }) => tx.tasksOfService(id))
      .filter(({ hold }) => hold)
  for (const write of planHolds(tx, tasks(), NOW).writes) write(tx)
  const held = tx
    .list('domain')
    .flatMap(({ id, routes: [route] }) => (route!.hold ? `${id} for ${route!.hold.serviceIds}` : []))
  return [...held.sort(), ...tasks().flatMap(({ id, hold }) => (hold!.isDrained ? `${id} may stop` : []))].join('; ')
}
const heldFor = (services: string): string => `api.example for ${services}; web.example for ${services}`
const HELD = heldFor('shop_db')

testTable('each domain of the stack is held before a task stops', SHOP, step, {
  idle: [''],
  'one service asks': [HELD, asking('shop_db.1'), gateways({ drainedHoldIds: HOLD_IDS })],
  'two services ask': [heldFor('shop_cache,shop_db'), asking('shop_db.1'), asking('shop_cache.1')],
  'a service with a domain asks': ['api.example for shop_web', asking('shop_web.1')],
})

const MAY_STOP = `${HELD}; shop_db.1 may stop`
const DRAINED = { drainedHoldIds: HOLD_IDS }
testTable(
  'a task stops when each gateway has drained each domain',
  [...SHOP, asking('shop_db.1'), routes(['shop_db'])],
  step,
  {
    all: [MAY_STOP, gateways(DRAINED)],
    'not the second gateway': [HELD, gateways(DRAINED, {})],
    'not the second domain': [HELD, gateways({ drainedHoldIds: HOLD_IDS.slice(0, 1) })],
    'not the first domain': [HELD, gateways({ drainedHoldIds: HOLD_IDS.slice(1) })],
    'the second gateway has other settings': [HELD, gateways(DRAINED, { ...DRAINED, revision: 7 })],
    'the second gateway is down': [MAY_STOP, gateways(DRAINED, {}), s.down('w3')],
    'the second gateway fails': [MAY_STOP, gateways(DRAINED, { error: 'no haproxy' })],
    'the second gateway is too old to hold': [MAY_STOP, gateways(DRAINED, {}), s.lacks('w3', 'request-holds')],
    'a request runs for 9 s': [HELD, asking('shop_db.1', 9)],
    'a request runs for 11 s': [MAY_STOP, asking('shop_db.1', 11)],
  },
)

const STARTING = s.inState(proto.TaskState.TASK_STARTING)
testTable('the domains are released when each restarted service works again', [...SHOP, routes(['shop_db'])], step, {
  'both replicas start': [HELD, s.task('shop_db.1', 'w1', STARTING), s.task('shop_db.2', 'w2', STARTING)],
  'the second replica is ready': ['', s.task('shop_db.1', 'w1', STARTING), s.task('shop_db.2', 'w2')],
  'the only ready replica is about to stop': [
    MAY_STOP,
    s.task('shop_db.1', 'w1', { hold: { since: minutesAgo(0), isDrained: true } }),
  ],
  'the second service has just started, without a health check': [
    heldFor('shop_cache'),
    routes(['shop_cache', 'shop_db']),
    s.task('shop_db.1', 'w1'),
    s.task('shop_cache.1', 'w1'),
  ],
  'it has run for a while': ['', routes(['shop_cache']), s.earlier(1, s.task('shop_cache.1', 'w1'))],
  'the hold has expired': ['', routes(['shop_db'], NOW - 60_000)],
  'the service was removed': ['', s.remove('service', 'shop_db')],
})
