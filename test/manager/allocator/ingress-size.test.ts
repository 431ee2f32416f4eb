import test from 'ava'
import {
  Annotations,
  AnySpec,
  IPAMConfig,
  IPAMOptions,
  type Network,
  NetworkSpec,
  PortConfig,
  TaskState,
  UpdateRequest,
  UpdateState,
} from '#proto'
import { NetworkControl } from '../../../src/manager/control/networks.js'
import { networkProblems } from '../../../src/manager/ipam/problems.js'
import { SubnetPool } from '../../../src/manager/ipam/subnet-pool.js'
import { stateOf } from '../../../src/manager/objects/index.js'
import { startCluster, type TestCluster } from '../support/cluster.js'

const ipam = (subnet: string): IPAMOptions => IPAMOptions.create({ configs: [IPAMConfig.create({ subnet })] })
const ingressOf = (c: TestCluster): Network => c.store.view().byName('network', 'ingress')!
const subnetsOf = (c: TestCluster): string[] => ingressOf(c).ipam!.configs.map((x) => x.subnet)
const published = (publishedPort: number) => ({ ports: [PortConfig.create({ targetPort: 80, publishedPort })] })
const problemsOf = (c: TestCluster) => networkProblems(c.store.view(), c.clock.now())

async function resize(c: TestCluster, subnet: string): Promise<void> {
  const { id, meta, spec } = ingressOf(c)
  const wanted = AnySpec.create({ network: { ...spec!, ipam: ipam(subnet) } })
  await new NetworkControl(c.store).update(UpdateRequest.create({ id, version: meta!.version, spec: wanted }))
  await c.clock.advance(1_000)
}

/** One node, an ingress network of 13 addresses, and another network beside it. */
async function smallCluster(): Promise<TestCluster> {
  const c = await startCluster(0)
  await c.addNode('n1', { dataPathAddress: '10.7.0.1' })
  await c.addNetwork('ingress', { ingress: true, ipam: ipam('10.0.0.0/28') })
  await c.addNetwork('next', { ipam: ipam('10.0.1.0/24') })
  await c.clock.settle()
  return c
}

/** The service `web` of two tasks, whose update has begun while other tasks wait for addresses. */
async function blockedUpdate() {
  const c = await smallCluster()
  const web = await c.createService('web', { replicas: 2, endpoint: published(8080) })
  const many = await c.createService('many', { replicas: 20, endpoint: published(8081) })
  await c.clock.advance(1_000)
  const old = c.running(web).map((task) => task.id)
  await c.updateService(web, (spec) => ({ ...spec, task: { ...spec.task!, forceUpdate: 1 } }))
  await c.clock.advance(120_000)
  return { c, web, many, old }
}

test('a new ingress network holds more than 253 tasks', async (t) => {
  const c = await startCluster(1, { ingress: true })
  const web = await c.createService('web', { replicas: 300, endpoint: published(8080) })
  await c.clock.advance(1_000)
  t.deepEqual(subnetsOf(c), ['10.239.192.0/18'])
  t.is(c.running(web).length, 300)
  t.deepEqual(problemsOf(c), [])
  await c.stop()
})

test('a new ingress network leaves the subnets free that users often choose', async (t) => {
  const c = await startCluster(1, { ingress: true })
  await c.clock.settle()
  for (const [i, subnet] of ['10.255.0.0/16', '10.254.1.0/24', '10.244.0.0/16', '10.0.1.0/24'].entries()) {
    const spec = NetworkSpec.create({ annotations: Annotations.create({ name: `own${i}` }), ipam: ipam(subnet) })
    const { id } = await new NetworkControl(c.store).create(spec)
    await c.clock.settle()
    t.is(c.store.view().get('network', id)!.ipam!.configs[0]!.subnet, subnet)
  }
  await c.stop()
})

test('the first subnet of a pool is still used when no other is left', (t) => {
  const pool = new SubnetPool()
  pool.configure(['10.9.0.0/23'], 24)
  const next = () => pool.allocate([], { skipFirst: true })
  t.deepEqual([next(), next(), next()], ['10.9.1.0/24', '10.9.0.0/24', null])
})

test('in a full network an update keeps the old tasks, and continues stop-first once a subnet is added', async (t) => {
  const { c, web, many, old } = await blockedUpdate()
  await c.changeLeader()
  await c.clock.advance(1_000)
  t.deepEqual(
    c.running(web).map((task) => task.id),
    old,
  )
  t.is(old.length, 2)
  t.regex(
    c.service(web).updateStatus!.message,
    /no free address in network ingress .*the old task keeps running: resize/,
  )
  t.like(problemsOf(c), [
    {
      kind: 'network_nearly_full',
      cause: '13 of 13 addresses are in use: new tasks and updates wait',
      remedy: 'add a subnet: shoal network resize ingress 10.239.192.0/18',
    },
  ])
  let mostRunning = 0
  c.checks.push(() => {
    const running = c.tasks(web).filter((task) => stateOf(task) === TaskState.TASK_RUNNING)
    mostRunning = Math.max(mostRunning, running.length)
  })
  await resize(c, '10.239.192.0/18')
  await c.clock.advance(60_000)
  t.is(c.updateState(web), UpdateState.UPDATE_COMPLETED)
  t.is(mostRunning, 2)
  t.is(c.running(web).filter((task) => !old.includes(task.id)).length, 2)
  t.is(c.running(many).length, 20)
  t.deepEqual(problemsOf(c), [])
  await c.stop()
})

test('an update that waits for an address can be rolled back', async (t) => {
  const { c, web, old } = await blockedUpdate()
  await c.rollBack(web)
  await c.clock.advance(60_000)
  t.is(c.updateState(web), UpdateState.ROLLBACK_COMPLETED)
  t.deepEqual(
    c.running(web).map((task) => task.id),
    old,
  )
  await c.stop()
})

test('one free address is enough for an update', async (t) => {
  const c = await smallCluster()
  const web = await c.createService('web', { replicas: 11, endpoint: published(8080) })
  await c.clock.advance(1_000)
  await c.updateService(web, (spec) => ({ ...spec, task: { ...spec.task!, forceUpdate: 1 } }))
  await c.clock.advance(60_000)
  t.is(c.updateState(web), UpdateState.UPDATE_COMPLETED)
  t.is(c.running(web).filter((task) => task.spec!.forceUpdate === 1).length, 11)
  await c.stop()
})

test('a subnet widens the ingress network or is added to it; one that cannot work is refused', async (t) => {
  const c = await smallCluster()
  const refusals: [string, RegExp][] = [
    ['10.0.0.0/22', /overlaps 10\.0\.1\.0\/24 of network next: choose another, such as 10\.239\.192\.0\/18$/],
    ['10.0.0.0/29', /overlaps subnet 10\.0\.0\.0\/28 of network ingress/],
    ['11.0.0.0/16', /differ only in the first byte/],
    ['10.7.0.0/16', /contains the address 10\.7\.0\.1 of node n1/],
    ['fd00::/64', /must be IPv4/],
    ['10.9.0.0/32', /from \/8 to \/30/],
    ['10.9.0.0', /invalid CIDR/],
  ]
  for (const [subnet, message] of refusals) await t.throwsAsync(resize(c, subnet), { message })
  for (const subnet of ['10.0.0.0/24', '10.9.0.0/20', '10.9.0.0/20', '10.9.0.0/16']) await resize(c, subnet)
  t.deepEqual(subnetsOf(c), ['10.0.0.0/24', '10.9.0.0/16'])
  t.deepEqual(ingressOf(c).vnis, [4096, 4095])
  await c.stop()
})
