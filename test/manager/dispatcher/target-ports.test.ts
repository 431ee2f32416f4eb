// Which port of each task the routing mesh forwards to, while an update changes the target of a published port.
import test from 'ava'
import {
  Driver,
  Endpoint,
  EndpointSpec,
  NetworkAttachment,
  Service,
  Task,
  TaskState,
  TaskStatus,
  VirtualIP,
} from '#proto'
import { NetworkState } from '../../../src/manager/dispatcher/network-state.js'
import { createStore } from '../../../src/manager/index.js'
import { clusterTable, meshPorts } from '../../../src/overlay/ingress/mesh-rules.js'
import { applyUpdate, type NetworkState as NodeState } from '../../../src/overlay/swarm/network-state.js'
import { overlayNetwork, port } from '../../overlay/support/cluster.js'
import { MemoryLog } from '../memory-log.js'
import { FakeClock } from '../support/fake-clock.js'

test("a task keeps its own target port until it is replaced, also after a manager's restart", async (t) => {
  const store = createStore({ clock: new FakeClock() })
  store.connect(new MemoryLog().proposer(store))
  store.setLeading(true)
  const network = { ...overlayNetwork({ ingress: true }), driverState: Driver.create({ name: 'overlay' }) }
  const manager = new NetworkState()
  let node: NodeState | null = null
  store.onCommit((commit) => {
    for (const event of commit.events) manager.handleEvent(event)
    const change = manager.flush(store.version).get(network.id)
    const result = change && applyUpdate(node, node ? change : manager.full(network.id)!)
    if (result?.ok) node = result.state
  })
  const targetsIn = (state: NodeState): string[] => [
    ...clusterTable('t', 'link', [], 4789, meshPorts(state)).sets.be!.elements.values(),
  ]
  const endpointFor = (target: number): Endpoint => {
    const ports = [port(8080, target)]
    const virtualIps = [VirtualIP.create({ networkId: network.id, address: '10.0.1.100/24' })]
    return Endpoint.create({ spec: EndpointSpec.create({ ports }), ports, virtualIps })
  }
  const publish = (target: number) =>
    store.update((tx) => tx.update('service', { ...tx.get('service', 'web')!, endpoint: endpointFor(target) }))
  const run = (host: number, target: number) =>
    store.update((tx) => {
      const task = Task.create({
        id: `task${host}`,
        serviceId: 'web',
        nodeId: 'n1',
        desiredState: TaskState.TASK_RUNNING,
        status: TaskStatus.create({ state: TaskState.TASK_RUNNING }),
        endpoint: endpointFor(target),
        networks: [NetworkAttachment.create({ network, addresses: [`10.0.1.${host}/24`] })],
      })
      tx.create('task', task)
    })
  await store.update((tx) => {
    tx.create('network', network)
    tx.create('service', Service.create({ id: 'web', endpoint: endpointFor(3000) }))
  })
  await run(2, 3000)
  await publish(80)
  t.deepEqual(targetsIn(node!), ['247.0.1.2 . 3000'])
  await run(3, 80)
  const mixed = ['247.0.1.2 . 3000', '247.0.1.3 . 80']
  t.deepEqual(targetsIn(node!), mixed)
  await publish(3000)
  t.deepEqual(targetsIn(node!), mixed, 'during a rollback')
  const restarted = new NetworkState()
  restarted.reset(store.view(), store.version)
  const result = applyUpdate(null, restarted.full(network.id)!)
  t.deepEqual(result.ok && targetsIn(result.state), mixed)
})
