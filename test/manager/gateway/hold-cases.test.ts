// The leader's holds with two domains, two gateways and two replicas (docs/internals/gateway.md, "Holds").
import test from 'ava'
import * as proto from '#proto'
import { planHolds, withStoredHold } from '../../../src/manager/gateway/hold-plan.js'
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
  'its routes are drained already': [
    'shop_db.1 may stop',
    s.task('shop_db.1', 'w1', { hold: { since: minutesAgo(0), isDrained: true } }),
  ],
  'a domain has no hold': [
    'web.example for shop_db',
    asking('shop_db.1'),
    domain('api.example', { serviceId: 'shop_api' }),
  ],
  'the first route of a domain has none': [
    'web.example for shop_db',
    asking('shop_db.1'),
    domain('api.example', { serviceId: 'shop_api' }, { serviceId: 'shop_api', path: '/v2', holdLimitMs: 60_000 }),
  ],
  'the service of a route was removed': [
    'web.example for shop_db',
    asking('shop_db.1'),
    s.remove('service', 'shop_api'),
  ],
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
    'the second gateway does not respond': [
      MAY_STOP,
      gateways(DRAINED, {}),
      s.node('w3', ({ status }) => ({ status: { ...status!, unresponsive: true } })),
    ],
    'the second gateway fails': [MAY_STOP, gateways(DRAINED, { error: 'no haproxy' })],
    'the task has ended meanwhile': [HELD, gateways(DRAINED), s.task('shop_db.1', 'w1', s.ENDED)],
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
  'a service with a domain has just become ready': ['', routes(['shop_web']), s.task('shop_web.1', 'w1')],
  'it has run for a while': ['', routes(['shop_cache']), s.earlier(1, s.task('shop_cache.1', 'w1'))],
  'the hold has expired': ['', routes(['shop_db'], NOW - 60_000)],
  'the service was removed': ['', s.remove('service', 'shop_db')],
})

const HOLD = { id: `shop_api/${NOW}`, sinceMs: NOW, serviceIds: ['shop_db'] }
testTable(
  "the hold of one route leaves that of another service's route in the same domain",
  [...SHOP, s.remove('domain', 'api.example'), asking('shop_db.1')],
  (tx) => {
    step(tx)
    return tx.get('domain', 'web.example')!.routes.map(({ hold }) => hold?.id)
  },
  {
    'the second is held already': [
      HOLD_IDS,
      domain(
        'web.example',
        { serviceId: 'shop_web', holdLimitMs: 60_000 },
        { serviceId: 'shop_api', path: '/api', holdLimitMs: 60_000, hold: HOLD },
      ),
    ],
  },
)

test('a route that is written again keeps the hold of its own service', (t) => {
  const route = (serviceId: string, fields: Partial<proto.DomainRoute> = {}): proto.DomainRoute =>
    proto.DomainRoute.create({ serviceId, holdLimitMs: 60_000, ...fields })
  const stored = [route('shop_web'), route('shop_api', { hold: HOLD })]
  t.deepEqual(withStoredHold(route('shop_api'), stored).hold, HOLD)
  t.is(withStoredHold(route('shop_web'), stored).hold, null)
  t.is(withStoredHold(route('shop_api', { holdLimitMs: 0 }), stored).hold, null)
})

testTable(
  'the leader plans again when the next wait ends',
  [...SHOP, routes(['shop_cache', 'shop_db'], NOW - 20_000)],
  (tx) => `in ${(planHolds(tx, [], NOW).wakeAtMs - NOW) / 1000} s`,
  { 'one service has started long ago, and the hold expires': ['in 40 s', s.earlier(1, s.task('shop_cache.1', 'w1'))] },
)
