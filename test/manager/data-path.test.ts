// Which nodes a swarm with the WireGuard data path admits, and what it distributes of their reports.
import test from 'ava'
import {
  CA,
  type ClusterMember,
  DataPathMode,
  GetRequest,
  IssueNodeCertificateRequest,
  Node,
  NodeDescription,
  NodeRole,
  NodeStatus,
  ObjectKind,
  UpdateRequest,
} from '#proto'
import { callUnary, dialGrpc } from '../../src/common/grpc/index.js'
import { conflict } from '../../src/common/index.js'
import { FEATURES } from '../../src/common/rules/features.js'
import { newSigningRequest } from '../../src/manager/ca/index.js'
import type { NodeIdentity } from '../../src/manager/index.js'
import { withDescription } from '../../src/manager/node-reports/index.js'
import { directAddressOf } from '../../src/manager/objects/index.js'
import { generateKey } from '../../src/overlay/encryption/wireguard-keys.js'
import { until } from '../support/until.js'
import { ControlLab } from './control/lab.js'
import { codeOf, EMPTY_SPEC, FakeAgent, isReady, list, MANAGER_TUNNEL, ManagerLab } from './lab.js'

const WIREGUARD = { mode: DataPathMode.DATA_PATH_WIREGUARD, mtu: 1400 }
let lab: ManagerLab
test.before(async () => {
  lab = await ManagerLab.create(1, {}, WIREGUARD)
})
test.after.always(() => lab?.close())

async function join(host: { hasWireGuard?: boolean; isBehindNat?: boolean }, role = 'worker'): Promise<NodeIdentity> {
  const { workerToken, managerToken } = (await lab.cluster()).rootCa!
  const token = role === 'worker' ? workerToken : managerToken
  return lab.ca.join({ remote: lab.managers[0]!.address, token, availability: 0, hasWireGuard: true, ...host })
}

async function connect(description: Partial<NodeDescription>): Promise<FakeAgent> {
  const agent = new FakeAgent(await join({}), lab.managers[0]!.address, { features: [...FEATURES], ...description })
  lab.agents.push(agent)
  return agent
}

const newKeys = (): string[] => [generateKey().public, generateKey().public]
const memberSeenBy = (agent: FakeAgent, other: FakeAgent): Promise<ClusterMember> =>
  until('the member is known', () => agent.members?.members.find((m) => m.nodeId === other.nodeId))

test.serial(
  'a host without WireGuard, an older version and a manager behind NAT are refused, and leave no node',
  async (t) => {
    await t.throwsAsync(join({ hasWireGuard: false }), { message: /no WireGuard: .*"apt install wireguard-go"/ })
    t.is(await codeOf(join({ isBehindNat: true }, 'manager')), 'managerBehindNat')
    const { address, identity } = lab.managers[0]!
    const client = dialGrpc({ address, identity: null, ca: identity.ca })
    t.teardown(() => client.close())
    const token = (await lab.cluster()).rootCa!.workerToken
    const old = IssueNodeCertificateRequest.create({ csr: (await newSigningRequest()).csr, token })
    await t.throwsAsync(callUnary(client, CA.IssueNodeCertificate, old, { deadlineMs: 20_000 }), {
      message: /before 0\.9\.0, .* one minor version at a time/,
    })
    t.is((await list(lab.managers[0]!, ObjectKind.KIND_NODE)).length, 1)
  },
)

test.serial('a host tests its tunnel before it gets a node, and only with a token and a key', async (t) => {
  const manager = lab.managers[0]!
  const { workerToken, managerToken } = (await lab.cluster()).rootCa!
  const own = { publicKey: generateKey().public, dataPathAddress: '192.0.2.2' }
  const joinWith = (token: string, end = own): Promise<NodeIdentity> =>
    lab.ca.join({
      ...{ remote: manager.address, token, availability: 0, hasWireGuard: true },
      async checkTunnel(addPeer) {
        t.like(await addPeer(end), { ...MANAGER_TUNNEL, dataPathPort: 4789 })
        throw conflict('noHandshake', 'no handshake')
      },
    })
  for (const token of [workerToken, managerToken]) t.is(await codeOf(joinWith(token)), 'noHandshake')
  t.is(await codeOf(joinWith(workerToken.replace(/.$/, (last) => (last === '0' ? '1' : '0')))), 'wrongToken')
  t.is(await codeOf(joinWith(workerToken, { ...own, publicKey: 'short' })), 'badKey')
  t.deepEqual(lab.joiningPeers, [own, own])
  t.is((await list(manager, ObjectKind.KIND_NODE)).length, 1)
})

test.serial('a join into a swarm without WireGuard tests no tunnel, and can be cancelled on a follower', async (t) => {
  const plain = await ManagerLab.create(2)
  t.teardown(() => plain.close())
  const remote = plain.managers[1]!.address
  const token = (await plain.cluster()).rootCa!.managerToken
  const identity = await plain.ca.join({ remote, token, availability: 0, checkTunnel: async () => t.fail() })
  await plain.ca.cancelJoin({ remote, identity })
  t.is((await list(plain.managers[0]!, ObjectKind.KIND_NODE)).length, 2)
  t.is(await codeOf(plain.ca.renew({ remotes: [plain.managers[0]!.address], identity })), 'nodeRemoved')
})

test.serial('a node that has registered cannot cancel its join', async (t) => {
  const identity = await join({})
  const remote = lab.managers[0]!.address
  lab.agents.push(new FakeAgent(identity, remote, { features: [...FEATURES] }))
  await isReady(lab.managers[0]!, identity.nodeId)
  t.is(await codeOf(lab.ca.cancelJoin({ remote, identity })), 'hasJoined')
})

test.serial('a member that was downgraded gets no session, and so no peers', async (t) => {
  const agent = await connect({ features: FEATURES.slice(0, FEATURES.indexOf('checkout-records')) })
  t.regex((await until('it is refused', () => agent.error)).message, /before 0\.9\.0, .* or stop all daemons/)
  t.is(agent.members, null)
})

test.serial('members have the flag without which a node of 0.9.0 routes nothing to them between subnets', async (t) => {
  const agent = await connect({})
  t.true((await memberSeenBy(agent, agent)).hasSubnetRoutes)
})

test.serial('a node behind NAT is known as such, is not dialed, and cannot be promoted', async (t) => {
  const agent = await connect({ isBehindNat: true, hostname: 'pc' })
  t.true((await memberSeenBy(agent, agent)).isBehindNat)
  t.deepEqual(agent.members!.dataPath, WIREGUARD)
  await isReady(lab.managers[0]!, agent.nodeId)
  const { control } = lab.managers[0]!.manager
  const node = (await control.get(GetRequest.create({ kind: ObjectKind.KIND_NODE, reference: agent.nodeId }))).object!
    .node!
  t.deepEqual([node.status!.address, directAddressOf(node)], ['127.0.0.1', ''])
  const spec = { ...EMPTY_SPEC, node: { ...node.spec!, desiredRole: NodeRole.MANAGER } }
  const promotion = UpdateRequest.create({ kind: ObjectKind.KIND_NODE, id: node.id, version: node.meta!.version, spec })
  await t.throwsAsync(control.update(promotion), { message: /node pc is behind NAT and cannot be a manager/ })
})

test.serial('keys that another node has, or that are malformed, are not distributed', async (t) => {
  const keys = newKeys()
  const owner = await connect({ dataPathKeys: keys })
  await memberSeenBy(owner, owner)
  const [own] = newKeys()
  for (const dataPathKeys of [keys, [own!, keys[0]!], [own!, `${'A'.repeat(42)}B=`]])
    t.deepEqual((await memberSeenBy(owner, await connect({ dataPathKeys }))).dataPathKeys, [])
  t.deepEqual((await memberSeenBy(owner, owner)).dataPathKeys, keys)
})

test.serial('in other swarms, a host that joins again from the same address may have its old keys', async (t) => {
  const { store } = await ControlLab.create()
  const description = NodeDescription.create({ dataPathKeys: newKeys() })
  const status = NodeStatus.create({ address: '192.0.2.1' })
  await store.update((tx) => tx.create('node', Node.create({ id: 'old', description, status })))
  const keysFrom = (address: string): string[] =>
    withDescription(store.view(), Node.create({ id: 'new' }), description, address).description!.dataPathKeys
  t.deepEqual([keysFrom('192.0.2.1'), keysFrom('192.0.2.2')], [description.dataPathKeys, []])
})

test.serial('the data path stays through an update of the spec and --force-new-cluster', async (t) => {
  const manager = lab.managers[0]!
  const { id, meta, spec } = await lab.cluster()
  const update = { kind: ObjectKind.KIND_CLUSTER, id, version: meta!.version, spec: { ...EMPTY_SPEC, cluster: spec } }
  await manager.manager.control.update(UpdateRequest.create(update))
  await manager.manager.stop()
  await lab.restart(manager, { force: true })
  t.deepEqual((await lab.cluster()).dataPath, WIREGUARD)
})
