// Forms Shoal's cluster on the nodes of Docker's.
import { conflict, unavailable } from '../../common/errors.js'
import { joinHostPort } from '../../common/host-port.js'
import type { HostFacts, MigrationModules, NodeAddress, Ports } from './contract.js'
import { onNodes, poll, shoalOf } from './engine-api.js'
import type { Survey } from './inventory.js'
import { type Cluster, hostnameOf, type Info, type Node, type NodeSpec } from './objects.js'
import { SOURCE_LABEL } from './options.js'
import { translateSettings } from './translate.js'

interface Member extends NodeAddress {
  readonly spec: NodeSpec
  readonly facts: HostFacts
}

/** The nodes, the local one first. The plan must have no problem with any of them. */
export function membersOf({ inventory }: Survey): Member[] {
  return inventory.addresses
    .map((node, i) => ({ ...node, spec: inventory.nodes[i]!.Spec, facts: inventory.hosts.get(node.id) as HostFacts }))
    .sort((a, b) => Number(b.isLocal) - Number(a.isLocal))
}

/** Installs Shoal where it is missing, and joins the nodes. Resolves with their IDs by Docker's, when all are ready. */
export async function formCluster(modules: MigrationModules, survey: Survey): Promise<Map<string, string>> {
  const members = membersOf(survey)
  const missing = members.filter(({ facts }) => !facts.hasAgent)
  await onNodes(missing, async (node) => {
    modules.log(`${node.hostname}: installing Shoal`)
    await modules.host(node).install()
  })
  const joining = members.filter(
    ({ facts }) => !survey.inventory.shoal.nodeIds.includes(facts.shoal?.Swarm.NodeID ?? ''),
  )
  await onNodes(joining, (node) => modules.host(node).configureShoal(translateSettings(node.facts).settings))
  await checkDataPath(modules, joining, survey.ports.dataPath)
  for (const node of joining) {
    modules.log(`${node.hostname}: joining as a ${node.spec.Role}`)
    await onNodes([node], () => (node.isLocal ? initialize(modules, node, survey) : join(modules, node, survey)))
  }

  const shoal = shoalOf(modules.local)
  const ids = await onNodes(members, async (node) => {
    const { NodeID } = (await shoalOf(modules.host(node)).get<Info>('/info')).Swarm
    const { Role, Availability, Labels } = node.spec
    await shoal.update<NodeSpec>(`/nodes/${NodeID}`, (spec) => ({ ...spec, Labels: Labels ?? {}, Role, Availability }))
    return NodeID
  })
  await poll(modules.clock, async () => {
    const nodes = await shoal.get<Node[]>('/nodes')
    const late = members.filter((_, i) => nodes.find(({ ID }) => ID === ids[i])?.Status.State !== 'ready')
    return late.length === 0 ? null : `${late.map((node) => node.hostname).join(', ')} not ready: see "shoal node ls"`
  })
  const others = (await shoal.get<Node[]>('/nodes')).filter(({ ID }) => !ids.includes(ID))
  for (const node of others) {
    if (node.Status.State === 'ready')
      throw conflict('extraNode', `${hostnameOf(node)} is not in Docker's swarm: run "shoal swarm leave" there`)
    // What a join has left when it was interrupted, or a node that has left Docker's swarm since.
    await shoal.update<NodeSpec>(`/nodes/${node.ID}`, (spec) => ({ ...spec, Role: 'worker' }))
    await poll(modules.clock, () => shoal.delete(`/nodes/${node.ID}?force=1`).then(() => null))
  }
  return new Map(members.map((node, i) => [node.id, ids[i]!]))
}

const withPort = (host: string, port: number): string => joinHostPort({ host, port })
const dataPathAddress = ({ facts }: Member): string => facts.dataPathAddress || facts.docker.Swarm.NodeAddr

/**
 * Firewalls are open for Docker's ports only. A closed manager port makes the join fail, but a closed data path port would
 * show only after the switch. Members do not take part, since their kernel has the port.
 */
async function checkDataPath(modules: MigrationModules, nodes: readonly Member[], port: number): Promise<void> {
  if (nodes.length < 2) return
  try {
    await onNodes(nodes, (node) => modules.host(node).answerUdp(port))
    await onNodes(nodes, async (from) => {
      const peers = nodes.filter((node) => node !== from)
      const answers = await Promise.all(peers.map((to) => modules.host(from).probeUdp(dataPathAddress(to), port)))
      const closed = peers.filter((_, i) => !answers[i]).map((node) => node.hostname)
      if (closed.length > 0)
        throw unavailable(
          'portClosed',
          `no answer from ${closed.join(', ')} on port ${port}/udp: open it between all nodes`,
        )
    })
  } finally {
    await Promise.allSettled(nodes.map((node) => modules.host(node).answerUdp(null)))
  }
}

function addressesOf({ facts, spec }: Member, ports: Ports): object {
  return {
    ListenAddr: withPort(facts.listenAddress || '0.0.0.0', ports.manager),
    AdvertiseAddr: withPort(facts.docker.Swarm.NodeAddr, ports.manager),
    DataPathAddr: facts.dataPathAddress,
    Availability: spec.Availability,
  }
}

async function initialize(modules: MigrationModules, node: Member, { inventory, ports }: Survey): Promise<void> {
  const { ID, Spec, DefaultAddrPool, SubnetSize } = inventory.cluster
  await shoalOf(modules.local).post('/swarm/init', {
    ...addressesOf(node, ports),
    // As with Docker, also on public addresses. Only its port was tested.
    DataPath: 'vxlan',
    DataPathPort: ports.dataPath,
    DefaultAddrPool,
    SubnetSize,
    Spec: {
      Labels: { ...Spec.Labels, [SOURCE_LABEL]: ID },
      Orchestration: Spec.Orchestration,
      Dispatcher: Spec.Dispatcher,
      TaskDefaults: Spec.TaskDefaults,
      CAConfig: { NodeCertExpiry: Spec.CAConfig?.NodeCertExpiry },
      EncryptionConfig: Spec.EncryptionConfig,
      VolumeHomes: true,
    },
  })
  await showUnlockKey(modules)
}

async function join(modules: MigrationModules, node: Member, survey: Survey): Promise<void> {
  const { JoinTokens } = await shoalOf(modules.local).get<Cluster>('/swarm')
  const manager = withPort(membersOf(survey)[0]!.facts.docker.Swarm.NodeAddr, survey.ports.manager)
  await shoalOf(modules.host(node)).post('/swarm/join', {
    ...addressesOf(node, survey.ports),
    RemoteAddrs: [manager],
    JoinToken: node.spec.Role === 'manager' ? JoinTokens.Manager : JoinTokens.Worker,
  })
}

/** With autolock, a manager that restarts is lost without this key. */
export async function showUnlockKey(modules: MigrationModules): Promise<void> {
  const { UnlockKey } = await shoalOf(modules.local).get<{ UnlockKey: string }>('/swarm/unlockkey')
  if (UnlockKey)
    modules.log(
      `Shoal's managers need this unlock key after a restart. Store it, and keep Docker's for a revert: ${UnlockKey}`,
    )
}
