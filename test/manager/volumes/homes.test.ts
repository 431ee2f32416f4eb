import test, { type ExecutionContext } from 'ava'
import {
  ContainerSpec,
  CopyState,
  Mount,
  MountType,
  MoveVolumeRequest,
  NodeAvailability,
  Placement,
  ResourceRequirements,
  Resources,
  RestartCondition,
  RestartPolicy,
  Service,
  type ServiceSpec,
  type Task,
  TaskState,
  UpdateConfig,
  UpdateOrder,
  VolumeCopy,
  VolumeRequest,
} from '#proto'
import { FEATURES } from '../../../src/common/rules/features.js'
import { explainService } from '../../../src/manager/explain/explain.js'
import { isWanted } from '../../../src/manager/objects/index.js'
import { switchToStagedCopy } from '../../../src/manager/volume-model/homes.js'
import { findVolume } from '../../../src/manager/volume-model/lookup.js'
import { adoptVolume } from '../../../src/manager/volumes/adopt.js'
import { beginMove } from '../../../src/manager/volumes/begin-move.js'
import { abandonVolume, requireNoHomesOn } from '../../../src/manager/volumes/commands.js'
import { volumeProblems } from '../../../src/manager/volumes/problems.js'
import {
  checkVolumeMounts,
  missingVolumeWarnings,
  volumeWarnings,
} from '../../../src/manager/volumes/service-checks.js'
import { type ServiceOptions, startCluster, type TestCluster } from '../support/cluster.js'

const mount = (source: string, more: Partial<Mount> = {}): Mount =>
  Mount.create({ type: MountType.VOLUME, source, target: `/${source}`, ...more })
const ONE = { volumeLabels: { 'shoal.home': 'one' } }
const using = (mounts: Mount[], options: ServiceOptions = {}): ServiceOptions => ({
  ...options,
  task: { container: ContainerSpec.create({ image: 'nginx', mounts }), ...options.task },
})
const forced = (spec: ServiceSpec): ServiceSpec => ({
  ...spec,
  task: { ...spec.task!, forceUpdate: Number(spec.task!.forceUpdate) + 1 },
})
const START_FIRST = { spec: { update: UpdateConfig.create({ order: UpdateOrder.START_FIRST, parallelism: 1 }) } }

async function cluster(t: ExecutionContext, hasHomes: boolean): Promise<TestCluster> {
  const c = await startCluster(0)
  t.teardown(() => c.stop())
  for (const id of ['n1', 'n2', 'n3']) await c.addNode(id, { features: [...FEATURES] })
  await setHomes(c, hasHomes)
  return c
}

async function setHomes(c: TestCluster, volumeHomes: boolean): Promise<void> {
  await c.store.update((tx) =>
    tx.update('cluster', { ...tx.cluster()!, spec: { ...tx.cluster()!.spec!, volumeHomes } }),
  )
  await c.clock.advance(200)
}

/** The node reports these volumes. */
async function report(c: TestCluster, id: string, ...copies: Partial<VolumeCopy>[]): Promise<void> {
  await c.store.update((tx) => {
    const node = tx.get('node', id)!
    tx.update('node', {
      ...node,
      description: { ...node.description!, volumes: copies.map((copy) => VolumeCopy.create(copy)) },
    })
  })
  await c.clock.advance(200)
}

/** The home reports the volume's current copy. */
function reportHome(c: TestCluster, name: string): Promise<void> {
  const { id, home, copyId, generation } = findVolume(c.store.view(), name)!
  return report(c, home, { name, id: copyId, volumeId: id, generation })
}

async function settled(c: TestCluster, id: string): Promise<Task> {
  await c.clock.advance(8000)
  return c.tasks(id).findLast(isWanted)!
}

const problems = (c: TestCluster): string[] =>
  volumeProblems(c.store.view(), 0).map((p) => `${p.subject.name} ${p.cause}`)

test('without homes, updates and rollbacks keep a task on the node with its volume, even the fullest one', async (t) => {
  const c = await cluster(t, false)
  const db = await c.createService('db', using([mount('data')], START_FIRST))
  const { nodeId } = await settled(c, db)
  await c.createService('filler', {
    replicas: 3,
    task: { placement: Placement.create({ constraints: [`node.id==${nodeId}`] }) },
  })
  await c.updateService(db, forced)
  t.is((await settled(c, db)).nodeId, nodeId)
  await c.rollBack(db)
  t.is((await settled(c, db)).nodeId, nodeId)
  t.is(c.tasks(db).length, 3)
  t.deepEqual(c.store.view().list('volume'), [])
})

test('a successor waits for the reservation of its predecessor instead of leaving the data', async (t) => {
  const c = await cluster(t, false)
  const resources = ResourceRequirements.create({ reservations: Resources.create({ nanoCpus: 6e9 }) })
  const db = await c.createService('db', using([mount('data')], { task: { resources } }))
  const first = await settled(c, db)
  await c.updateService(db, forced)
  const second = await settled(c, db)
  t.not(second.id, first.id)
  t.is(second.nodeId, first.nodeId)
})

test('without homes a task fails over, which is a problem until the operator chooses a copy', async (t) => {
  const c = await cluster(t, false)
  await report(c, 'n2', { name: 'data' })
  const db = await c.createService('db', using([mount('data')]))
  t.is((await settled(c, db)).nodeId, 'n2')
  await c.lose('n2')
  const { nodeId } = await settled(c, db)
  await report(c, nodeId, { name: 'data' })
  await c.comeBack('n2')
  await c.updateService(db, forced)
  t.is((await settled(c, db)).nodeId, nodeId)
  t.deepEqual(problems(c), [`data has its data on n2, but task db.1 started on ${nodeId} without it`])
  await c.store.update((tx) => adoptVolume(tx, VolumeRequest.create({ name: 'data', nodeId: 'n2' }), () => c.id('v')))
  t.is((await settled(c, db)).nodeId, 'n2')
  t.deepEqual(problems(c), [])
})

test('scaling down a service with a volume for each slot removes the highest slots', async (t) => {
  const c = await cluster(t, false)
  const kv = await c.createService('kv', using([mount('kv-{{.Task.Slot}}')], { replicas: 3 }))
  await settled(c, kv)
  // A slot that does not run would otherwise be the first to go.
  await c.report(c.running(kv).find((task) => task.slot === 1)!.id, TaskState.TASK_FAILED)
  await c.updateService(kv, (spec) => ({ ...spec, mode: { ...spec.mode!, replicated: { replicas: 1 } } }))
  await settled(c, kv)
  t.deepEqual(
    c.running(kv).map((task) => task.slot),
    [1],
  )
})

test('with homes a task waits for its node, until the volume is abandoned', async (t) => {
  const c = await cluster(t, true)
  const db = await c.createService('db', using([mount('data')]))
  const { nodeId: home } = await settled(c, db)
  await reportHome(c, 'data')
  await c.lose(home)
  const waiting = await settled(c, db)
  t.true(
    waiting.status!.err.startsWith(`volume data is on ${home}, which is down: bring ${home} back`),
    waiting.status!.err,
  )
  t.deepEqual(problems(c), [`data is on ${home}, which is down`])
  const [verdict] = explainService(c.store.view(), c.service(db), null, c.clock.now()).tasks
  t.true(verdict!.nodes.every((n) => n.filters.some((f) => f.filter === 'volumes' && !f.fits)))
  await c.store.update((tx) => abandonVolume(tx, 'data', () => c.id('v')))
  const { nodeId } = await settled(c, db)
  t.true(nodeId !== '' && nodeId !== home)
  t.true(findVolume(c.store.view(), 'data')!.generation > 1)
})

test('a missing copy, a newer one and constraints that exclude the home each have their reason', async (t) => {
  const c = await cluster(t, true)
  await report(c, 'n1', { name: 'data' })
  const db = await c.createService('db', using([mount('data')]))
  await settled(c, db)
  await reportHome(c, 'data')
  await c.updateService(db, (spec) => ({
    ...spec,
    task: { ...spec.task!, placement: Placement.create({ constraints: ['node.id==n2'] }) },
  }))
  const reason = async (): Promise<string> => (await settled(c, db)).status!.err
  t.regex(
    await reason(),
    /^volume data is on n1, which cannot take the task \(scheduling constraints not satisfied: node.id==n2\)/,
  )
  await report(c, 'n1')
  t.regex(await reason(), /^volume data is missing on its home n1/)
  await report(c, 'n2', { name: 'data', id: 'later', volumeId: findVolume(c.store.view(), 'data')!.id, generation: 5 })
  t.regex(await reason(), /^volume data has a newer copy on n2/)
  await c.store.update((tx) => adoptVolume(tx, VolumeRequest.create({ name: 'data', nodeId: 'n2' }), () => c.id('v')))
  t.is((await settled(c, db)).nodeId, 'n2')
  t.is(findVolume(c.store.view(), 'data')!.generation, 6)
})

test('if two nodes have the volume, the task waits for the operator', async (t) => {
  const c = await cluster(t, true)
  for (const id of ['n1', 'n3']) await report(c, id, { name: 'data' })
  const db = await c.createService('db', using([mount('data')]))
  t.regex((await settled(c, db)).status!.err, /^volume data exists on n1 and n3: .*shoal volume adopt data NODE/)
})

test('a host that joins again under another node id is the home again', async (t) => {
  const c = await cluster(t, true)
  const db = await c.createService('db', using([mount('data')]))
  const { nodeId } = await settled(c, db)
  await reportHome(c, 'data')
  await c.lose(nodeId)
  await c.addNode('again', {
    features: [...FEATURES],
    volumes: c.store.view().get('node', nodeId)!.description!.volumes,
  })
  t.is((await settled(c, db)).nodeId, 'again')
})

test('that host may also join before its former node is down, which changes the condition of the volume', async (t) => {
  const c = await cluster(t, true)
  const db = await c.createService('db', using([mount('data')]))
  const { nodeId } = await settled(c, db)
  await reportHome(c, 'data')
  await c.clock.advance(1000)
  await c.addNode('again', { features: [...FEATURES] })
  await c.clock.advance(1000)
  await c.lose(nodeId)
  await c.clock.advance(1000)
  t.regex(c.store.view().byName('volume', 'data')!.protection!.reason, /which is down/)
  await c.store.update((tx) => {
    const [node, { volumes }] = [tx.get('node', 'again')!, tx.get('node', nodeId)!.description!]
    tx.update('node', { ...node, description: { ...node.description!, volumes } })
  })
  t.is((await settled(c, db)).nodeId, 'again')
})

test('turning homes on takes the nodes where tasks run, and only for volumes with one writer and data on the node', async (t) => {
  const c = await cluster(t, false)
  await report(c, 'n1', { name: 'nfs', isExternal: true })
  const none = mount('cache', { volumeLabels: { 'shoal.home': 'none' } })
  const db = await c.createService(
    'db',
    using([
      mount('data'),
      mount('DATA'),
      mount('nfs'),
      mount('n-{{.Node.ID}}'),
      mount('read', { readonly: true }),
      none,
    ]),
  )
  await c.createService('web', using([mount('shared')], { replicas: 2 }))
  await c.createService('agent', using([mount('each')], { mode: { global: {} } }))
  const before = await settled(c, db)
  await setHomes(c, true)
  const homes = c.store
    .view()
    .list('volume')
    .map((v) => `${v.spec!.annotations!.name} ${v.home}`)
  t.deepEqual(homes.sort(), [`DATA ${before.nodeId}`, `data ${before.nodeId}`])
  t.is((await settled(c, db)).id, before.id)
})

test('services that are created together and name one volume get one home', async (t) => {
  const c = await cluster(t, false)
  await c.stop()
  const ids = [
    await c.createService('a', using([mount('data', ONE)], { replicas: 3 })),
    await c.createService('b', using([mount('data', ONE)])),
  ]
  c.start()
  await c.clock.advance(1000)
  t.deepEqual(
    ids.flatMap((id) => c.tasks(id).map((task) => task.nodeId)),
    Array(4).fill(findVolume(c.store.view(), 'data')!.home),
  )
})

test('a start-first drain leaves a task at its home running', async (t) => {
  const c = await cluster(t, true)
  const db = await c.createService('db', using([mount('data')]))
  const { id, nodeId } = await settled(c, db)
  await c.setNode(nodeId, { availability: NodeAvailability.DRAIN, drainOrder: UpdateOrder.START_FIRST })
  t.is((await settled(c, db)).id, id)
})

test('a staged copy becomes the data after the users have stopped, whatever their restart policy', async (t) => {
  const c = await cluster(t, true)
  await report(c, 'n1', { name: 'data' })
  const db = await c.createService(
    'db',
    using([mount('data')], { task: { restart: RestartPolicy.create({ condition: RestartCondition.RESTART_NONE }) } }),
  )
  await settled(c, db)
  await report(c, 'n3', { name: 'data', id: 'restored', state: CopyState.COPY_STAGED })
  await c.store.update((tx) =>
    switchToStagedCopy(tx, { name: 'data', labels: {}, nodeId: 'n3', copyId: 'restored' }, () => c.id('v')),
  )
  t.like(await settled(c, db), { nodeId: 'n3', volumes: [{ name: 'data', copyId: 'restored' }] })
  t.like(findVolume(c.store.view(), 'data'), { generation: 2, lastMove: { error: '' } })
})

test('warnings name the remedy, and labels that cannot be honoured are refused', async (t) => {
  const c = await cluster(t, false)
  const warnings = async (name: string, options: ServiceOptions): Promise<string> => {
    const id = await c.createService(name, options)
    return volumeWarnings(c.store.view(), c.service(id)).join('\n')
  }
  t.regex(await warnings('a', using([mount('a1')])), /^volume a1 has no home: .*shoal swarm update --volume-homes/)
  t.regex(await warnings('b', using([mount('b1')], START_FIRST)), /the old and the new task write to it at once/)
  t.regex(await warnings('c', using([mount('c1')], { replicas: 2 })), /each node has its own/)
  t.is(
    await warnings(
      'd',
      using([
        mount('d1', ONE),
        mount('d2', { readonly: true }),
        mount('d3', { volumeLabels: { 'shoal.home': 'none' } }),
      ]),
    ),
    '',
  )
  const check = (m: Mount) => (): void => checkVolumeMounts(c.serviceSpec('x', using([m])))
  t.throws(check(mount('x1', { volumeLabels: { 'shoal.home': 'yes' } })), { message: /"yes": use one or none/ })
  t.throws(check(mount('x-{{.Node.ID}}', ONE)), { message: /needs a local volume/ })
  t.throws(check(mount('x1', { type: MountType.CLUSTER_VOLUME })), { message: /type=cluster/ })
})

const STRAY = { name: 'data', isExternal: true }
const BACKUP = { volumeLabels: { 'shoal.backup': '@daily' } }
const on = (constraint: string): ServiceOptions => ({
  task: { placement: Placement.create({ constraints: [constraint] }) },
})
const warningsOf = (c: TestCluster, id: string): string => volumeWarnings(c.store.view(), c.service(id)).join('\n')
const homeOf = (c: TestCluster): string | undefined => findVolume(c.store.view(), 'data')?.home

test('a label gives a home beside volumes of that name with driver options, on a node without one', async (t) => {
  for (const label of [ONE, BACKUP]) {
    const c = await cluster(t, false)
    for (const id of ['n1', 'n2']) await report(c, id, STRAY)
    await c.lose('n2')
    const db = await c.createService('db', using([mount('data', label)], { replicas: 2 }))
    await settled(c, db)
    t.is(homeOf(c), 'n3')
    t.deepEqual(
      c.running(db).map((task) => task.nodeId),
      ['n3', 'n3'],
    )
    await reportHome(c, 'data')
    const request = MoveVolumeRequest.create({ name: 'data', nodeId: 'n1', force: true })
    await t.throwsAsync(
      c.store.update((tx) => beginMove(tx, request, () => c.id('v'))),
      { message: /on n1 has a plugin or driver options/ },
    )
  }
})

test('a task that fits only where its volume has driver options waits, and says so', async (t) => {
  const c = await cluster(t, false)
  await report(c, 'n1', STRAY)
  const db = await c.createService('db', using([mount('data', ONE)], on('node.id==n1')))
  t.regex((await settled(c, db)).status!.err, /^volume data needs a home, but n1 has a volume of that name/)
  await report(c, 'n1')
  t.is((await settled(c, db)).nodeId, 'n1')
})

test('a stray volume on another node hides neither a home nor data that was left behind', async (t) => {
  for (const hasHomes of [true, false]) {
    const c = await cluster(t, hasHomes)
    await report(c, 'n3', STRAY)
    const db = await c.createService('db', using([mount('data')], on('node.id!=n3')))
    const { nodeId } = await settled(c, db)
    t.is(homeOf(c), hasHomes ? nodeId : undefined)
    if (hasHomes) continue
    t.regex(warningsOf(c, db), /^volume data has no home/)
    await report(c, nodeId, { name: 'data' })
    await c.lose(nodeId)
    await settled(c, db)
    t.regex(problems(c).join(), new RegExp(`^data has its data on ${nodeId}`))
  }
})

test('a service that uses a volume with driver options stays on it, and a label that asks for a home is a problem', async (t) => {
  const c = await cluster(t, true)
  for (const id of ['n1', 'n2']) await report(c, id, STRAY)
  const db = await c.createService('db', using([mount('data')], on('node.id!=n3')))
  await settled(c, db)
  t.is(warningsOf(c, db), '')
  const anywhere = await c.createService('reader', using([mount('data')], { replicas: 0 }))
  t.regex(warningsOf(c, anywhere), /driver options on n1 and n2, but is a local volume on n3/)
  await c.updateService(db, () => c.serviceSpec('db', using([mount('data', ONE)], on('node.id!=n3'))))
  await settled(c, db)
  t.is(c.running(db).length, 1)
  t.is(homeOf(c), undefined)
  t.deepEqual(problems(c), [
    'data has the label shoal.home=one, but no home: it has a plugin or driver options on n1 and n2',
  ])
})

test('replicas that have different data keep running when they get a backup label, until a copy is chosen', async (t) => {
  const c = await cluster(t, false)
  const options = { replicas: 2, ...on('node.id!=n3') }
  const web = await c.createService('web', using([mount('data')], options))
  t.regex(warningsOf(c, web), /each node has its own.*shoal.home=one/)
  await settled(c, web)
  for (const id of ['n1', 'n2']) await report(c, id, { name: 'data' })
  await c.updateService(web, () => c.serviceSpec('web', using([mount('data', BACKUP)], options)))
  await settled(c, web)
  const nodes = (): string[] =>
    c
      .running(web)
      .map((task) => task.nodeId)
      .sort()
  t.deepEqual(nodes(), ['n1', 'n2'])
  t.regex(warningsOf(c, web), /shoal volume adopt data NODE/)
  t.deepEqual(problems(c), ['data has the label shoal.backup, but no home: n1 and n2 each have their own'])
  await c.store.update((tx) => adoptVolume(tx, VolumeRequest.create({ name: 'data', nodeId: 'n2' }), () => c.id('v')))
  await settled(c, web)
  t.deepEqual(nodes(), ['n2', 'n2'])
  t.deepEqual(problems(c), [])
})

test('a stack whose replicas share a volume by its label is warned once', async (t) => {
  const c = await cluster(t, false)
  const annotations = { name: 'web', labels: { 'com.docker.stack.namespace': 'shop' } }
  const web = await c.createService('web', using([mount('data', ONE)], { replicas: 2, spec: { annotations } }))
  t.regex(warningsOf(c, web), /all replicas run on that node/)
  await c.updateService(web, forced)
  t.is(warningsOf(c, web), '')
})

test('a home that has the volume without its identity is advised to adopt it', async (t) => {
  const c = await cluster(t, true)
  const db = await c.createService('db', using([mount('data')]))
  const { nodeId } = await settled(c, db)
  await reportHome(c, 'data')
  await report(c, nodeId, { name: 'data' })
  await c.updateService(db, forced)
  t.regex((await settled(c, db)).status!.err, new RegExp(`shoal volume adopt data ${nodeId}`))
})

test("a stack's external volume that no node has gets a warning", async (t) => {
  const c = await cluster(t, false)
  await report(c, 'n2', { name: 'local' }, { name: 'nfs', isExternal: true })
  const labels = { 'com.docker.stack.namespace': 's' }
  const mounts = [mount('local'), mount('nfs'), mount('own', { volumeLabels: labels }), mount('misspelt')]
  const spec = c.serviceSpec('db', using(mounts))
  const inStack = { ...spec, annotations: { name: 's_db', labels } }
  const warnings = (service: Partial<Service>): string[] =>
    missingVolumeWarnings(c.store.view(), Service.create(service)).map((warning) => warning.split(',')[0]!)
  t.deepEqual(warnings({ spec: inStack }), ['volume misspelt is declared as external'])
  t.deepEqual(warnings({ spec }), [])
})

test('removing a lost home is refused with a remedy for each of its first five volumes', async (t) => {
  const c = await cluster(t, true)
  const names = [...'abcdef']
  const mounts = names.map((name) => mount(name))
  const { nodeId } = await settled(c, await c.createService('db', using(mounts)))
  await c.lose(nodeId)
  const view = c.store.view()
  const { message } = t.throws(() => requireNoHomesOn(view, view.get('node', nodeId)!))
  for (const name of names.slice(0, 5))
    t.true(
      message.includes(`; for ${name}: if the data is lost, start empty with \`shoal volume abandon ${name}\`, which`),
    )
  t.regex(message, /abandon e`, which discards all data of e, then repeat the command for the other volumes;/)
})
