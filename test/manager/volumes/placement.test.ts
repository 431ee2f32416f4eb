// Where tasks with bind mounts go, and where new volumes get their homes, on the simulated cluster.
import test, { type ExecutionContext } from 'ava'
import {
  DeployedService,
  EndpointSpec,
  Mount,
  MountType,
  MoveVolumeRequest,
  NodeAvailability,
  Placement,
  PortConfig,
  PublishMode,
  ResourceRequirements,
  Resources,
  type ServiceSpec,
  StepDependency,
} from '#proto'
import {
  deployStack,
  type ServiceOptions,
  serviceSpec,
  untilAvailable,
  updateNode,
  updateService,
  withImage,
} from '../../simulation/cluster/commands.js'
import { runScript, ScriptedCluster } from '../../simulation/cluster/scripted-cluster.js'

const HOSTS = ['m1', 'w1', 'w2']
const ONE = { 'shoal.home': 'one' }

function scripted(title: string, script: (t: ExecutionContext, cluster: ScriptedCluster) => Promise<void>): void {
  test.serial(title, (t) => runScript({ hosts: HOSTS }, (sim) => script(t, new ScriptedCluster(sim))))
}

const on = (host: string) => ({ placement: Placement.create({ constraints: [`node.hostname==${host}`] }) })
const reserving = (cpus: number) => ({
  resources: ResourceRequirements.create({ reservations: Resources.create({ nanoCpus: cpus * 1e9 }) }),
})
const bind = (source: string, readonly = false): Mount =>
  Mount.create({ type: MountType.BIND, bindCreateMountpoint: true, source, target: source, readonly })

/** Starts the service db, and makes its node the busiest. Returns that node. */
async function startOnBusiestNode(cluster: ScriptedCluster, mounts: Mount[]): Promise<string> {
  await cluster.createService('db', { container: { mounts } })
  const [host] = cluster.hostsOf('db') as [string]
  await cluster.createService('other', { replicas: 3, task: on(host) })
  return host
}

async function update(cluster: ScriptedCluster, change: (spec: ServiceSpec) => ServiceSpec): Promise<string[]> {
  await updateService(cluster.sim, 'db', change)
  await cluster.sim.clock.sleep(60_000)
  return cluster.hostsOf('db')
}

async function moves({ sim }: ScriptedCluster): Promise<string[]> {
  const { entries } = await sim.call(({ features }) => features.timeline.list({ kinds: ['move'], limit: 10 }))
  return entries.map(({ message }) => message)
}

scripted(
  'a replacement stays with its writable bind mount, and the timeline says when it cannot',
  async (t, cluster) => {
    const host = await startOnBusiestNode(cluster, [bind('/srv/db'), bind('/etc/localtime')])
    t.deepEqual(await update(cluster, (spec) => withImage(spec, 'app:2')), [host])
    t.deepEqual(await moves(cluster), [])
    await updateNode(cluster.sim, cluster.host(host), { availability: NodeAvailability.DRAIN })
    await cluster.sim.clock.sleep(60_000)
    t.deepEqual(await moves(cluster), [
      `a task started on ${cluster.hostsOf('db')}, and the data of its bind mount /srv/db stayed on ${host}`,
    ])
  },
)

scripted('a volume that is added gets its home beside the bind mount', async (t, cluster) => {
  const host = await startOnBusiestNode(cluster, [bind('/srv/db')])
  const mounts = [
    bind('/srv/db'),
    Mount.create({ type: MountType.VOLUME, source: 'wal', target: '/wal', volumeLabels: ONE }),
  ]
  t.deepEqual(await update(cluster, () => serviceSpec('db', { container: { mounts } })), [host])
})

scripted('read-only bind mounts, sockets and devices keep no task on its node', async (t, cluster) => {
  const host = await startOnBusiestNode(cluster, [bind('/srv/conf', true), bind('/srv/a.sock'), bind('/dev/fuse')])
  t.deepEqual(
    (await update(cluster, (spec) => withImage(spec, 'app:2'))).map((now) => now === host),
    [false],
  )
  t.deepEqual(await moves(cluster), [])
})

/** Deploys the services, each after the one before it, and returns the hosts that they run on. */
async function deployInOrder(cluster: ScriptedCluster, all: readonly ServiceOptions[]): Promise<string[]> {
  const services = all.map((options, i) =>
    DeployedService.create({
      spec: serviceSpec(`shop_s${i}`, { volumeLabels: ONE, ...options }),
      dependencies: i === 0 ? [] : [StepDependency.create({ name: `shop_s${i - 1}`, condition: 'service_healthy' })],
    }),
  )
  await deployStack(cluster.sim, 'shop', [], { services })
  await untilAvailable(cluster.sim, `shop_s${all.length - 1}`)
  return [...new Set(all.flatMap((_, i) => cluster.hostsOf(`shop_s${i}`)))]
}

scripted('volumes that later services mount together get one home, which suits those services', async (t, cluster) => {
  await cluster.createService('other', { replicas: 3, task: on('w2') })
  const separate = [{ volumes: ['rows'] }, { volumes: ['files'] }, { volumes: ['index'] }]
  t.deepEqual(
    await deployInOrder(cluster, [
      ...separate,
      { volumes: ['rows', 'files'] },
      { volumes: ['files', 'index'], task: on('w2') },
    ]),
    ['w2'],
  )
})

scripted('a new volume gets the home of one that a later service mounts with it', async (t, cluster) => {
  t.is(
    (await deployInOrder(cluster, [{ volumes: ['rows'] }, { volumes: ['files'] }, { volumes: ['rows', 'files'] }]))
      .length,
    1,
  )
})

scripted('volumes that no task mounts together are spread', async (t, cluster) => {
  t.is(
    (await deployInOrder(cluster, [{ volumes: ['rows'] }, { volumes: ['files'] }, { volumes: ['index'] }])).length,
    3,
  )
})

scripted('the home of a new group has room for the reservations of all its services', async (t, cluster) => {
  // Each node has 8 CPUs.
  for (const host of ['m1', 'w1']) await cluster.createService(host, { task: { ...on(host), ...reserving(3) } })
  await cluster.createService('other', { replicas: 3, task: on('w2') })
  const member = { volumeLabels: { 'shoal.group': 'data' }, task: reserving(2) }
  t.deepEqual(
    await deployInOrder(cluster, [
      { ...member, volumes: ['rows'] },
      { ...member, volumes: ['files'], replicas: 2 },
    ]),
    ['w2'],
  )
})

scripted("a conversion in place is not refused for its own task's host port and reservation", async (t, cluster) => {
  const ports = [PortConfig.create({ targetPort: 3306, publishedPort: 3306, publishMode: PublishMode.HOST })]
  const options = { volumes: ['rows'], task: reserving(5), spec: { endpoint: EndpointSpec.create({ ports }) } }
  await cluster.createService('db', { ...options, volumeLabels: ONE })
  const hosts = await update(cluster, () => serviceSpec('db', { ...options, volumeLabels: { 'shoal.group': 'data' } }))
  await cluster.sim.call(({ features }) =>
    features.volumes.move(MoveVolumeRequest.create({ name: 'rows', nodeId: hosts[0]! })),
  )
  await cluster.sim.clock.sleep(60_000)
  t.is(cluster.sim.view().byName('volume', 'rows')?.group, 'data.group')
  t.deepEqual(cluster.hostsOf('db'), hosts)
})
