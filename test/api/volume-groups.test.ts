// How a group and its members are listed, from objects made by hand.
import test, { type ExecutionContext } from 'ava'
import fastify from 'fastify'
import { Registry } from 'prom-client'
import {
  ContainerSpec,
  CopyState,
  Mount,
  MountType,
  Service,
  ServiceSpec,
  TaskSpec,
  Volume,
  VolumeCopy,
  VolumeSize,
  VolumeSpec,
  VolumeState,
} from '#proto'
import * as filters from '../../src/api/access/filters.js'
import { Scope } from '../../src/api/access/scope.js'
import { registerClusterVolumes } from '../../src/api/routes/cluster-volumes.js'
import { clusterReport } from '../../src/api/status-report.js'
import { statusText } from '../../src/cli/system/status-text.js'
import { listClusterVolumes } from '../../src/cli/volume/cluster.js'
import { STACK_LABEL, standbyText } from '../../src/common/index.js'
import { FEATURES } from '../../src/common/rules/features.js'
import { collectCluster } from '../../src/daemon/metrics-cluster.js'
import { listVolumes } from '../../src/manager/index.js'
import { startCluster } from '../manager/support/cluster.js'

const GROUP = 'shop_data.group'
const MEMBERS = ['shop_db', 'shop_files']

async function setUp(t: ExecutionContext) {
  const c = await startCluster(0)
  const size = VolumeSize.create({ sizeBytes: 1024 ** 3, usedBytes: 25, availableBytes: 75 })
  const retired = { state: CopyState.COPY_RETIRED, generation: 1 }
  const volumes = [
    VolumeCopy.create({ name: GROUP, id: 'now', volumeId: GROUP, generation: 2, size }),
    VolumeCopy.create({ name: GROUP, id: '1-a', volumeId: GROUP, ...retired }),
    VolumeCopy.create({ name: 'shop_db', id: '2-b', volumeId: 'shop_db', ...retired }),
  ]
  await c.addNode('n1', { features: [...FEATURES], volumes })
  await c.stop()
  const object = (name: string, fields: Partial<Volume>, labels = {}): Volume =>
    Volume.create({ id: name, spec: VolumeSpec.create({ annotations: { name, labels } }), ...fields })
  const labels = { [STACK_LABEL]: 'shop' }
  await c.store.update((tx) => {
    const home = { home: 'n1', homeHostname: 'n1', copyId: 'now', generation: 2, state: VolumeState.VOLUME_CREATED }
    tx.create('volume', object(GROUP, { isGroup: true, ...home }))
    for (const name of MEMBERS) {
      tx.create('volume', object(name, { group: GROUP }))
      const mounts = [Mount.create({ type: MountType.VOLUME, source: name, volumeLabels: { ...labels, of: name } })]
      const spec = ServiceSpec.create({
        annotations: { name: `${name}-user`, labels },
        task: TaskSpec.create({ container: ContainerSpec.create({ mounts }) }),
      })
      tx.create('service', Service.create({ id: name, spec }))
    }
  })
  const store = { view: c.store.view(), now: c.store.now() }
  const cluster = {
    control: () => {},
    nodeProxy: () => ({
      nodes: () => [{ nodeId: 'n1', hostname: 'n1', isReady: false }],
      connect: () => Promise.reject(new Error('asked')),
    }),
    features: () => ({ volumes: { read: async () => store, list: async () => listVolumes(store.view) } }),
  }
  const app = fastify()
  registerClusterVolumes(app, { cluster } as never)
  t.teardown(() => app.close())
  const get = async (url: string) => (await app.inject(url)).json()
  const scope = (stack: string) => new Scope({ user: 'u', role: 0, stacks: [stack], address: '' }, () => store.view)
  return { app, get, store, scope }
}

test("each member has a row with its own name, labels and services, and its group's home and condition", async (t) => {
  const { get } = await setUp(t)
  const { Volumes } = await get('/shoal/volumes')
  t.is(Volumes.length, 2)
  for (const [i, Name] of MEMBERS.entries())
    t.like(Volumes[i], {
      ...{ Name, Labels: { of: Name }, Services: [`${Name}-user`], Group: GROUP, Members: MEMBERS },
      ...{ Home: { Hostname: 'n1' }, Status: 'ready', Protection: { Condition: 'unprotected' } },
    })
  t.like(await get(`/shoal/volumes/${GROUP}`), { Members: MEMBERS, Services: ['shop_db-user', 'shop_files-user'] })
  t.like(await get('/shoal/volumes/shop_db'), {
    Copies: [{ State: 'active' }, { State: 'retired' }, { State: 'retired' }],
    FormerCopies: [
      { Volume: GROUP, ID: '1-a' },
      { Volume: 'shop_db', ID: '2-b', Reason: 'unknown', WritesUntil: null },
    ],
  })
  const printed: string[] = []
  const out = (text: string) => printed.push(text)
  await listClusterVolumes({ api: async () => ({ get }), out, config: {} } as never, {} as never)
  t.regex(printed.join(''), /STATUS +GROUP\nshop_db +n1 .* 25% of 1GiB +shop_db-user .* shop_data.group\nshop_files /)
})

test("a group's retired copy is pruned once, and not for one member", async (t) => {
  const { app } = await setUp(t)
  const prune = async (query: string): Promise<string[]> =>
    (await app.inject({ method: 'POST', url: `/shoal/volumes/prune-retired${query}` })).json().Warnings
  t.deepEqual(
    await prune(''),
    [GROUP, 'shop_db'].map((name) => `kept a copy of volume ${name} on n1: asked`),
  )
  t.regex((await prune('?name=shop_files')).join(), /^kept the retired copies of the group .* name=shop_data.group$/)
})

test('the status of a stack, its deployers and metrics have the group once', async (t) => {
  const { get, store, scope } = await setUp(t)
  const problem = {
    kind: 'protection_lost',
    subject: { type: 'volume', name: GROUP },
    cause: 'is not protected',
    remedy: '',
    severity: 'critical',
    incidentKey: 'i',
    sinceMs: 0,
  }
  const services = store.view.list('service').map((service) => ({
    service,
    status: { desiredTasks: 0 },
    tasksByNode: new Map(),
    tasksByState: new Map(),
    restarts: 0,
  }))
  const status = { hasLeader: true, isCurrent: true, nodes: [], services, problems: [problem], store } as never
  const report = clusterReport({ facts: { name: 'm1' }, clock: { now: () => 0 } } as never, status, 'shop') as never
  t.regex(
    statusText(filters.status(report, scope('shop')) as never, { stack: 'shop' }),
    /shop_data.group \(shop_db, shop_files\) +unprotected: it has no standby\n.*volume shop_data.group is not protected/s,
  )
  t.like(filters.status(report, scope('other')), { Volumes: [], Problems: [] })
  const list = await get('/shoal/volumes')
  t.is(filters.volumes(list, scope('shop')).Volumes.length, 2)
  t.is(filters.volumes(list, scope('other')).Volumes.length, 0)
  const registry = new Registry()
  collectCluster(status, registry)
  t.deepEqual((await registry.metrics()).match(/^shoal_volume_protection.* 1$/gm), [
    `shoal_volume_protection{volume="${GROUP}",condition="unprotected"} 1`,
  ])
})

test('a lease is shown as armed only if the volume would fail over', (t) => {
  const standby = { NodeID: '', Hostname: 'w2', State: 'ready', AgeSeconds: 7, Armed: true, Error: '' } as const
  const protection = { Reason: '', Since: null, Lost: false }
  t.is(standbyText(standby), 'w2, 7s behind, armed')
  t.is(standbyText(standby, { ...protection, Condition: 'protected' }), 'w2, 7s behind, armed')
  t.is(standbyText(standby, { ...protection, Condition: 'manual' }), 'w2, 7s behind, no automatic failover')
})
