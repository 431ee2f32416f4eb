import test from 'ava'
import {
  Cluster,
  DataPathMode,
  ManagerStatus,
  Meta,
  MissingAddress,
  Node,
  NodeDescription,
  NodeNetworkStatus,
  NodeState,
  NodeStatus,
  PortConfig,
} from '#proto'
import { FIRING_DELAY_MS, REMEDY_BYTES_MAX } from '../../../src/manager/alerts/options.js'
import { dueTransitions } from '../../../src/manager/alerts/transitions.js'
import { NetworkStatusLimiter } from '../../../src/manager/dispatcher/network-status-limiter.js'
import { timestamp } from '../../../src/manager/objects/index.js'
import {
  addressProblems,
  dataPathProblems,
  divertedRouteProblems,
  publishedPortProblems,
} from '../../../src/manager/problems/index.js'
import type { ReadView } from '../../../src/manager/store/index.js'
import { startCluster } from '../support/cluster.js'
import { FakeRaft, startMonitor } from '../support/monitor.js'

interface Traits extends Partial<NodeNetworkStatus> {
  readonly isTunnel?: boolean
  readonly state?: NodeState
  /** The outside address of its NAT. */
  readonly nat?: string
}

/** A node that reports these peers as unreachable. */
function node(id: string, peers: readonly string[] = [], traits: Traits = {}): Node {
  const { isTunnel = false, state = NodeState.NODE_READY, nat, ...status } = traits
  const unreachablePeers = peers.map((nodeId) => ({ nodeId, isTunnel }))
  const networkStatus = NodeNetworkStatus.create({ unreachablePeers, ...status })
  return Node.create({
    id,
    description: NodeDescription.create({ hostname: id, networkStatus, isBehindNat: nat !== undefined }),
    status: NodeStatus.create({ state, address: nat }),
  })
}

function problems(...nodes: Node[]): string[] {
  const view = { list: () => nodes, cluster: () => Cluster.create({ dataPathPort: 4789 }) } as unknown as ReadView
  return [...addressProblems(view, 0), ...dataPathProblems(view, 0)].map((p) => {
    if (Buffer.byteLength(p.remedy) > REMEDY_BYTES_MAX) throw new Error(`an alert would cut off: ${p.remedy}`)
    return `${p.kind} ${p.subject.name}: ${p.cause}; ${p.remedy}`
  })
}

const ids = (count: number): string[] => Array.from({ length: count }, (_, i) => `n${i}`)
const nobody = { reachesNoPeer: true }

test('a pair that both nodes report is one problem, with the ports of its transport', (t) => {
  t.deepEqual(problems(node('a', ['b']), node('b', ['a']), node('c')), [
    'data_path_broken a: cannot exchange overlay traffic with b on UDP port 4789; open UDP port 4789 between the nodes, in both directions; see shoal network doctor',
  ])
  const tunnel = { isTunnel: true }
  t.regex(problems(node('a', ['b'], tunnel), node('b', ['a'], tunnel)).join(), /with b on UDP ports 4790, 4791;/)
})

test('with the WireGuard data path, a broken pair needs one port', (t) => {
  const nodes = [node('a', ['b'], { isTunnel: true }), node('b', ['a'], { isTunnel: true })]
  for (const { description } of nodes) description!.dataPathKeys = Array(2).fill(`${'A'.repeat(43)}=`)
  const cluster = Cluster.create({
    dataPathPort: 4789,
    dataPath: { mode: DataPathMode.DATA_PATH_WIREGUARD, mtu: 1500 },
  })
  const view = { list: () => nodes, cluster: () => cluster } as unknown as ReadView
  t.regex(dataPathProblems(view, 0)[0]!.cause, /with b on UDP port 4790$/)
})

test('a broken data path names --behind-nat for a worker that connects from another address than its own', (t) => {
  const found = (dataPathAddress: string, isBehindNat = false): string => {
    const w1 = node('w1', ['a'], { nat: '203.0.113.9' })
    return problems(node('a', ['w1']), {
      ...w1,
      description: { ...w1.description!, dataPathAddress, isBehindNat },
    }).join()
  }
  t.regex(found('192.168.1.5'), /w1 connects from 203.0.113.9, not from 192.168.1.5: .* --behind-nat/)
  t.notRegex(found('203.0.113.9') + found('192.168.1.5', true), /connects from/)
})

test("one node's report is no problem, nor is a node that is not ready", (t) => {
  t.deepEqual(problems(node('a', ['a', 'a', 'b', 'b', 'c', 'unknown'], nobody), node('b'), node('c')), [])
  t.deepEqual(problems(node('a', ['b'], { isTunnel: true }), node('b', ['a'])), [])
  for (const state of [NodeState.NODE_DOWN, NodeState.NODE_UNKNOWN])
    t.deepEqual(problems(node('a', ['b']), node('b', ['a'], { state })), [])
})

test('a node that reaches nobody is one problem', (t) => {
  const found = problems(...ids(32).map((id) => node(id, ['z'])), node('z', ids(32), nobody))
  t.is(found.length, 1)
  t.regex(found[0]!, /^data_path_broken z: .* with any other node \(n0, n1, n10 and 29 more\) on UDP port 4789;/)
})

test('a port that is blocked on all of 1,000 nodes, or between two sites, is one problem of the swarm', (t) => {
  const ring = ids(1000).map((id, i) => node(id, [`n${(i + 1) % 1000}`, `n${(i + 999) % 1000}`], nobody))
  t.regex(problems(...ring).join('\n'), /^data_path_broken : no overlay traffic passes between 1000 nodes [^\n]*$/)
  const [here, there] = [ids(10).slice(0, 5), ids(10).slice(5)]
  const sites = [...here.map((id) => node(id, there)), ...there.map((id) => node(id, here))]
  t.regex(problems(...sites).join('\n'), /^data_path_broken : overlay traffic fails between some of 10 nodes [^\n]*$/)
})

test('two nodes are behind different NATs if the managers see them at different addresses', (t) => {
  const pair = (nat?: string): string =>
    problems(node('a', ['b'], { isTunnel: true, nat: '203.0.113.1' }), node('b', ['a'], { isTunnel: true, nat })).join()
  t.regex(pair('203.0.113.2'), /with b: they are behind different NATs; .* Tailscale$/)
  t.regex(pair('203.0.113.1'), /with b on UDP ports 4790, 4791; open UDP ports 4790, 4791 between the nodes/)
  t.regex(pair(), /open UDP ports 4790, 4791 for any source address/)
})

test('a lost address is reported in place of the paths that it breaks, and only an address goes into the command', (t) => {
  const lost = (...currentAddresses: string[]): string[] => {
    const missingAddress = MissingAddress.create({ address: '10.0.0.5', interfaceName: 'eth0', currentAddresses })
    return problems(node('a', ['b'], { missingAddress }), node('b', ['a']))
  }
  t.deepEqual(lost('10.0.0.6'), [
    'address_missing a: its advertised address 10.0.0.5 is on no interface; eth0 now has 10.0.0.6; restore the address, or run on a: shoal node update --advertise-addr 10.0.0.6 self',
  ])
  for (const current of [[], ['10.0.0.6', '10.0.0.7'], ['$(reboot)']])
    t.regex(lost(...current).join(), /--advertise-addr ADDRESS self$/)
})

test('workers that were lost with the address of their manager get a command, those that fail later do not', (t) => {
  const changed = { addressChangedAt: timestamp(1_000_000) }
  const manager = { ...node('m', [], changed), managerStatus: ManagerStatus.create({ address: '10.0.0.6:2377' }) }
  const down = (id: string, ms: number): Node => ({
    ...node(id, [], { state: NodeState.NODE_DOWN }),
    meta: Meta.create({ updatedAt: timestamp(ms) }),
  })
  t.deepEqual(problems(manager, down('a', 1_020_000), down('b', 9_000_000), node('c')), [
    'manager_address_changed m: has the new address 10.0.0.6:2377, and these workers know only the old one: a; run on each of them: shoal node update --manager 10.0.0.6:2377 self',
  ])
  t.deepEqual(problems(node('worker', [], changed), down('a', 1_020_000)), [])
})

test('a broken path that lasts becomes an alert', async (t) => {
  const c = await startCluster(2)
  const monitor = startMonitor(c, new FakeRaft(), [dataPathProblems])
  await c.store.update((tx) => {
    tx.update('node', { ...tx.get('node', 'n1')!, description: node('n1', ['n2']).description })
    tx.update('node', { ...tx.get('node', 'n2')!, description: node('n2', ['n1']).description })
  })
  const due = (): string[] =>
    dueTransitions({ incidents: [], ...monitor.current() }, [], c.store.now()).begun.map((p) => p.key)
  await c.clock.advance(1000)
  t.deepEqual(due(), [])
  await c.clock.advance(FIRING_DELAY_MS)
  t.deepEqual(due(), ['data_path_broken/node/n1'])
})

test("a node's report is bounded in size and rate", (t) => {
  const [limiter, session] = [new NetworkStatusLimiter(), {}]
  const report = (peers: string[], ms: number, traits: Traits = {}): NodeNetworkStatus =>
    limiter.limit(session, node('a', peers, traits).description!, ms).networkStatus!
  const long = 'x'.repeat(10_000)
  const missingAddress = MissingAddress.create({ address: long, interfaceName: long, currentAddresses: ids(999) })
  t.true(NodeNetworkStatus.encode(report(Array(5000).fill(long), 0, { missingAddress })).length < 4096)
  const stored = new Set(ids(1000).map((id, ms) => report([id], ms).unreachablePeers[0]!.nodeId))
  t.is(stored.size, 23)
  t.deepEqual(report([], 61_000).unreachablePeers, [])
})

test('a port of the routing mesh that is in use on ready nodes is one problem of its service', async (t) => {
  const c = await startCluster(0, { ingress: true })
  const ports = [PortConfig.create({ targetPort: 22, publishedPort: 22 })]
  const git = await c.createService('git', { endpoint: { ports } })
  const using = (...unservedPorts: string[]) => ({ networkStatus: NodeNetworkStatus.create({ unservedPorts }) })
  await c.addNode('w1', using('tcp/22'))
  await c.addNode('w2', using('tcp/22', 'tcp/80'))
  await c.addNode('w3', using('udp/22', 'xyz/22'))
  await c.addNode('lost', using('tcp/22'))
  await c.lose('lost')
  await c.clock.advance(1000)
  const found = (): string[] => publishedPortProblems(c.store.view(), 0).map((p) => `${p.subject.name} ${p.cause}`)
  t.deepEqual(found(), ['git is not reachable on port 22/tcp of w1, w2: in use by another program or container'])
  await c.removeService(git)
  t.deepEqual(found(), [])
  await c.stop()
})

test('the unserved ports that a node reports are bounded, and are only ports', (t) => {
  const unservedPorts = ['tcp/22\n', ...Array(5000).fill('tcp/22')]
  const { networkStatus } = new NetworkStatusLimiter().limit({}, node('a', [], { unservedPorts }).description!, 0)
  t.deepEqual(networkStatus?.unservedPorts, Array(31).fill('tcp/22'))
})

test("a ready node that routes its containers' packets to another interface is a problem", async (t) => {
  const c = await startCluster(1)
  const diverted = { networkStatus: NodeNetworkStatus.create({ divertingInterface: 'tailscale0' }) }
  for (const name of ['w1', 'lost']) await c.addNode(name, diverted)
  await c.lose('lost')
  const found = divertedRouteProblems(c.store.view(), 0).map((p) => `${p.subject.name} ${p.cause}`)
  t.regex(found.join('\n'), /^w1 routes packets for its containers to interface tailscale0, .*$/)
  await c.stop()
})
