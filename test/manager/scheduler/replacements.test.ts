// A replacement gets the reservation, host port and address of its slot before the waiting tasks of other services.
import test from 'ava'
import {
  IPAMConfig,
  IPAMOptions,
  NodeState,
  Placement,
  PortConfig,
  PublishMode,
  ResourceRequirements,
  Resources,
  RestartCondition,
  RestartPolicy,
  TaskState,
  UpdateState,
} from '#proto'
import { keepsAddresses } from '../../../src/manager/objects/index.js'
import { type ServiceOptions, startCluster, type TestCluster } from '../support/cluster.js'

const smallNetwork = (c: TestCluster, n = 1) =>
  c.addNetwork(`net${n}`, { ipam: IPAMOptions.create({ configs: [IPAMConfig.create({ subnet: `10.9.${n}.0/29` })] }) })
const resources = ResourceRequirements.create({ reservations: Resources.create({ memoryBytes: 10 * 2 ** 30 }) })
const ports = [PortConfig.create({ publishMode: PublishMode.HOST, publishedPort: 80, targetPort: 80 })]

/** With a network, a replacement reaches the scheduler one commit later. */
const SCARCE: Record<string, (c: TestCluster) => Promise<ServiceOptions>> = {
  memory: async (c) => ({ task: { resources }, networks: [await c.addNetwork('net')] }),
  'host port': async () => ({ endpoint: { ports } }),
  address: async (c) => ({ networks: [await smallNetwork(c)] }),
}

async function compete(c: TestCluster, own: ServiceOptions, others: ServiceOptions): Promise<[string, string]> {
  c.checks.push(() => {
    const addresses = c.store
      .view()
      .list('task')
      .filter(keepsAddresses)
      .flatMap((task) => task.networks.flatMap((n) => n.addresses))
    if (new Set(addresses).size < addresses.length) throw new Error(`an address is used twice: ${addresses.join()}`)
  })
  const web = await c.createService('web', own)
  await c.clock.advance(6000)
  const many = await c.createService('many', { ...others, replicas: 6 })
  await c.clock.advance(1000)
  return [web, many]
}

/** Further writes take longer than the scheduler waits before it tries the waiting tasks again. */
async function crash(c: TestCluster, id: string): Promise<void> {
  await c.report(c.running(id)[0]!.id, TaskState.TASK_FAILED)
  c.log.hold()
  await c.clock.advance(200)
  c.log.release()
  await c.clock.advance(12_000)
}

for (const [what, optionsOf] of Object.entries(SCARCE)) {
  test(`after a crash, the replacement gets the ${what}`, async (t) => {
    for (const [history, mode] of [
      [5, {}],
      [0, {}],
      [5, { mode: { global: {} } }],
    ] as const) {
      const c = await startCluster(1, { history })
      const options = await optionsOf(c)
      const [web] = await compete(c, { ...options, ...mode }, options)
      for (let i = 0; i < 2; i++) {
        await crash(c, web)
        t.is(c.running(web).length, 1)
      }
      await c.stop()
    }
  })

  test(`a new leader keeps the ${what} for the replacement`, async (t) => {
    const c = await startCluster(1)
    const options = await optionsOf(c)
    const [web] = await compete(c, options, options)
    await c.stop()
    await c.report(c.running(web)[0]!.id, TaskState.TASK_FAILED)
    await c.setNode('n1', { state: NodeState.NODE_UNKNOWN })
    c.start()
    await c.clock.advance(1000)
    await c.setNode('n1', { state: NodeState.NODE_READY })
    await c.clock.advance(12_000)
    t.is(c.running(web).length, 1)
    await c.stop()
  })

  test(`a task that is not replaced releases the ${what}`, async (t) => {
    const c = await startCluster(1)
    const options = await optionsOf(c)
    const restart = RestartPolicy.create({ condition: RestartCondition.RESTART_NONE })
    const [web, many] = await compete(c, { ...options, task: { ...options.task, restart } }, options)
    const before = c.running(many).length
    await crash(c, web)
    t.is(c.running(many).length, before + 1)
    await c.stop()
  })
}

test('in an update and after the loss of a node, a replacement gets the addresses of tasks that fit nowhere', async (t) => {
  const c = await startCluster(2)
  const networks = [await smallNetwork(c, 1), await smallNetwork(c, 2)]
  const placement = Placement.create({ constraints: ['node.labels.absent==1'] })
  const [web, many] = await compete(c, { networks }, { networks, task: { placement } })
  await c.updateService(web, (spec) => ({ ...spec, task: { ...spec.task!, forceUpdate: 1 } }))
  await c.clock.advance(12_000)
  t.is(c.updateState(web), UpdateState.UPDATE_COMPLETED)
  const { nodeId } = c.running(web)[0]!
  await c.lose(nodeId)
  await c.clock.advance(12_000)
  t.true(c.running(web).some((task) => task.nodeId !== nodeId))
  t.is(c.tasks(many).length, 6)
  const { entries } = c.log
  await c.clock.advance(12_000)
  t.is(c.log.entries, entries, 'nothing more is preempted')
  await c.stop()
})
