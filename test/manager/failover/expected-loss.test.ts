// docs/internals/barriers.md, "What is promised".
import test from 'ava'
import {
  ContainerSpec,
  type Mount,
  Network,
  NetworkAttachmentConfig,
  NetworkSpec,
  StoreSettings,
  TaskState,
} from '#proto'
import { STACK_LABEL } from '../../../src/common/index.js'
import { expectedLoss } from '../../../src/manager/failover/expected-loss.js'
import { createStore, type ReadView } from '../../../src/manager/store/index.js'
import { memoryDelayMs, writingServices } from '../../../src/manager/volume-model/index.js'
import { FakeClock } from '../support/fake-clock.js'
import * as s from '../support/state.js'

interface Options extends Partial<ContainerSpec> {
  readonly networks?: readonly string[]
}

/** A service of the stack that its name begins with. */
const service = (name: string, { networks = [], ...container }: Options = {}): s.Change =>
  s.all(s.service(name), (tx) => {
    const stored = tx.byName('service', name)!
    const annotations = { ...stored.spec!.annotations!, labels: { [STACK_LABEL]: name.split('_')[0]! } }
    const task = {
      ...stored.spec!.task!,
      container: ContainerSpec.create({ image: 'app', ...container }),
      networks: networks.map((target) => NetworkAttachmentConfig.create({ target })),
    }
    tx.update('service', { ...stored, spec: { ...stored.spec!, annotations, task } })
  })

const network = (id: string, spec: Partial<NetworkSpec> = {}): s.Change =>
  s.put('network', Network.create({ id, spec: NetworkSpec.create({ annotations: { name: id, labels: {} }, ...spec }) }))

const at = (target: string, source: string): Mount[] => [s.mount(source, {}, { target })]

function viewOf(...changes: s.Change[]): ReadView {
  const tx = createStore({ clock: new FakeClock() }).dryRun()
  const db = service('shop_db', { mounts: at('/data', 'db'), networks: ['a'] })
  s.all(s.cluster(), s.node('w1'), s.home('db', 'w1'), network('a'), network('b'), db, ...changes)(tx)
  return tx
}

test('stacks that share a network write too, unless it is that of the routing mesh or the gateways', (t) => {
  const view = viewOf(
    network('ingress', { ingress: true }),
    network('shoal-gateway', { gateway: true }),
    network('c'),
    service('shop_web', { networks: ['ingress', 'shoal-gateway'] }),
    service('api_server', { networks: ['a'] }),
    service('api_admin', { networks: ['b'] }),
    service('site_web', { networks: ['b'] }),
    service('blog_web', { networks: ['ingress', 'shoal-gateway', 'c'] }),
  )
  const names = writingServices(view, view.byName('volume', 'db')!).map(({ spec }) => spec!.annotations!.name)
  t.deepEqual(names.sort(), ['api_admin', 'api_server', 'shop_db', 'shop_web', 'site_web'])
})

test('a store counts if its data is in the volume, or in none', (t) => {
  const redis = (options: Options = {}, name = 'shop_redis') => service(name, { image: 'redis', ...options })
  const reports = (fields: Partial<StoreSettings>) =>
    s.task('shop_redis.1', 'w1', s.inState(TaskState.TASK_RUNNING, { stores: [StoreSettings.create(fields)] }))
  const [inVolume, always] = [{ mounts: at('/data', 'db') }, ['--appendonly', 'yes', '--appendfsync', 'always']]
  const asynchronous = { env: ['PGOPTIONS=-c synchronous_commit=off'], networks: ['a'] }
  const cases: [s.Change, string, number | null][] = [
    [redis(inVolume), 'shop_redis has no append-only file', 3_660_000],
    [redis({ ...inVolume, args: always }), '', 0],
    [redis({ ...inVolume, args: ['--save', ''] }), '', 0],
    [s.all(redis(inVolume), s.stopped('shop_redis')), '', 0],
    [redis({ args: always }), 'shop_redis keeps its data in no volume', null],
    [redis({ args: ['--save', ''] }), '', 0],
    [redis({ mounts: at('/data', 'other') }), '', 0],
    [redis({ networks: ['a'] }, 'site_redis'), '', 0],
    [redis({ ...inVolume, args: ['/r.conf'] }), 'shop_redis has persistence settings that Shoal has not read', null],
    [s.all(redis(inVolume), reports({ persistence: 'redis-append-only', directory: '/data' })), '', 0],
    [
      s.all(redis(inVolume), reports({ persistence: 'redis-append-only', directory: '/database' })),
      'shop_redis keeps its data in no volume',
      null,
    ],
    [service('site_web', asynchronous), 'a service of another stack has synchronous_commit=off', 30_000],
    [service('site_db', { ...asynchronous, mounts: at('/var/lib/postgresql', 'other') }), '', 0],
  ]
  for (const [i, [change, cause, delayMs]] of cases.entries()) {
    const view = viewOf(change)
    const { stores } = expectedLoss(view, view.byName('volume', 'db')!)
    t.deepEqual(
      [stores.map((store) => `${store.name} ${store.cause}`).join(), memoryDelayMs(stores)],
      [cause, delayMs],
      `${i}`,
    )
  }
})
