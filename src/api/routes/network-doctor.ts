import type { FastifyInstance } from 'fastify'
import { LogRequest, NetworkExamination, type Node, NodeState, ObjectKind, ServiceLogsRequest } from '#proto'
import type { NetworkProblem } from '../../overlay/index.js'
import type { ApiModules } from '../contract.js'
import { bool, type Query, text } from '../query.js'

/** How long the slowest node may take, in ms. */
const NODE_TIMEOUT_MS = 60_000
const NODE_ID = 'com.docker.swarm.node.id'

interface NodeReport {
  readonly node: string
  readonly faults: readonly NetworkProblem[]
}

/** `ids`: the networks to check; empty for all. A manager asks every node, any other node checks only itself. */
async function examine(m: ApiModules, ids: readonly string[], repair: boolean): Promise<NodeReport[]> {
  const state = m.cluster.state()
  if (state.localNodeState !== 'active' || !state.controlAvailable)
    return [{ node: m.facts.name, faults: await m.engine.networks.examine(ids, repair) }]
  const control = m.cluster.control()
  const { objects } = await control.list({ kind: ObjectKind.KIND_NODE, filters: [] })
  // A node does not learn that a network which it could not set up has been removed.
  const networks = await control.list({ kind: ObjectKind.KIND_NETWORK, filters: [] })
  const names = new Set(networks.objects.map((o) => o.network?.spec?.annotations?.name))
  const isPeerUp = peerIsUpAmong(objects.flatMap(({ node }) => node ?? []))
  // A node that is down has a line of its own, and not one for each node that does not reach it.
  const isCurrent = (f: NetworkProblem): boolean =>
    f.kind === 'setup' ? names.has(f.network) : f.kind !== 'unreachable' || isPeerUp(f)
  const reports = new Map<string, readonly NetworkProblem[]>()
  const warnings = new Map<string, string>()
  const end = new AbortController()
  const timer = m.clock.after(NODE_TIMEOUT_MS, () => end.abort())
  try {
    const options = LogRequest.create({ examination: NetworkExamination.create({ networkIds: [...ids], repair }) })
    for await (const part of control.logs(ServiceLogsRequest.create({ options }), end.signal)) {
      for (const line of part.lines) {
        const { nodeId, faults } = JSON.parse(Buffer.from(line.data).toString()) as {
          nodeId: string
          faults: NetworkProblem[]
        }
        reports.set(nodeId, faults.filter(isCurrent))
      }
      if (part.warning !== '') warnings.set(part.attributes[NODE_ID] ?? '', part.warning)
    }
  } finally {
    timer.cancel()
  }
  return objects.flatMap(({ node }) =>
    node
      ? [
          {
            node: node.description?.hostname || node.id,
            faults: reports.get(node.id) ?? [unreachableFault(node, warnings.get(node.id))],
          },
        ]
      : [],
  )
}

/** A host that has left and joined again is two nodes of one name, so the peer's id decides where a problem has it. */
export function peerIsUpAmong(nodes: readonly Node[]): (problem: NetworkProblem) => boolean {
  const up = nodes.filter((n) => n.status?.state !== NodeState.NODE_DOWN)
  const ids = new Set(up.map((n) => n.id))
  const hostnames = new Set(up.map((n) => n.description?.hostname))
  return ({ peer, peerId }) => (peerId ? ids.has(peerId) : hostnames.has(peer))
}

/** Why a node has sent no report. */
export function unreachableFault(node: Node, warning: string | undefined): NetworkProblem {
  const fault = { kind: 'unreachable', network: '', peer: '' } as const
  if (node.status?.state === NodeState.NODE_DOWN)
    return { ...fault, cause: 'the node is down', remedy: `start it, or remove it: shoal node rm ${node.id}` }
  return warning
    ? { ...fault, cause: warning, remedy: 'see whether shoald runs there: journalctl -u shoald' }
    : {
        ...fault,
        cause: 'its network check has timed out',
        remedy: 'see whether shoald runs there: journalctl -u shoald',
      }
}

/** Shoal's own call for checking networks (docs/api.md). `idOf`: finds the id of the network that a reference means. */
export function registerNetworkDoctor(
  app: FastifyInstance,
  m: ApiModules,
  idOf: (reference: string) => Promise<string>,
): void {
  app.post('/shoal/networks/examine', async (request) => {
    const query = request.query as Query
    const network = text(query, 'network')
    const reports = await examine(m, network === '' ? [] : [await idOf(network)], bool(query, 'repair'))
    return {
      Nodes: reports.map((r) => r.node).sort(),
      Faults: reports.flatMap(({ node, faults }) =>
        faults.map((f) => ({
          Node: node,
          Peer: f.peer,
          Network: f.network,
          Kind: f.kind,
          Cause: f.cause,
          Remedy: f.remedy,
        })),
      ),
    }
  })
}
