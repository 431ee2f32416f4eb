import { EndpointMode, type Network, type Node, NodeState, type Service } from '#proto'
import {
  type NetworkTraceJson,
  NODE_PROBE_PATH,
  type ProbeRequestJson,
  type ProbeResponseJson,
  type ServiceTraceJson,
  TRACED_TASKS_MAX,
  type TraceProblemJson,
} from '../../common/api/service-trace.js'
import { invalid, ShoalError, unavailable } from '../../common/index.js'
import { hostnameOf, isWanted, lookUp, lookUpPresentNode, type ReadView, specName } from '../../manager/index.js'
import type { ApiModules } from '../contract.js'
import { postToNode } from '../node-proxy/node-request.js'
import { overlaysOf, planNetwork, probeRequest, type SourceOptions, sourcesOf } from './plan.js'
import { listed, networkTrace, type Probed, pathProblems, taskProblems } from './result.js'

/** How long a node may take to accept a connection, in ms. */
const CONNECT_TIMEOUT_MS = 5000
/** How long it may take for its response, in ms. The probes of the most tasks take 6 s if none answers. */
const RESPONSE_TIMEOUT_MS = 20_000
/** For how long further nodes are tried after one has failed, in ms. */
const FALLBACK_MS = 8000

export interface TraceOptions {
  /** References. Empty: the best node for each network, and all networks. */
  readonly node: string
  readonly network: string
  readonly mayUse: SourceOptions['mayUse']
  readonly signal: AbortSignal
}

interface Trace extends Pick<TraceOptions, 'mayUse' | 'signal'> {
  readonly view: ReadView
  readonly service: Service
  readonly from: Node | null
  readonly hasLeader: boolean
}

/** Follows a service's name to its tasks. It reads this manager's replica, so it needs a quorum only to reach other nodes. */
export async function traceService(m: ApiModules, reference: string, options: TraceOptions): Promise<ServiceTraceJson> {
  const view = m.cluster.view()
  const service = lookUp(view, 'service', reference)
  const name = specName(service.spec)
  const from = options.node === '' ? null : lookUpPresentNode(view, options.node)
  const networks = selectNetworks(name, overlaysOf(view, service), options.network)
  const hasLeader = (await m.cluster.raftInspector().own(0)).leader !== null
  const results = await Promise.all(
    networks.map((n) => traceNetwork(m, { ...options, view, service, from, hasLeader }, n)),
  )
  const tasks = networks[0] ? planNetwork(view, service, networks[0]).tasks : []
  return {
    Name: name,
    EndpointMode: service.spec?.endpoint?.mode === EndpointMode.DNSRR ? 'dnsrr' : 'vip',
    Networks: results.map((result) => result.trace),
    Remarks: [
      ...(hasLeader ? [] : ['this manager has no leader, so the tasks are those that it last knew']),
      ...(tasks.filter(isWanted).length > TRACED_TASKS_MAX
        ? [`only the first ${TRACED_TASKS_MAX} tasks are traced`]
        : []),
    ],
    Problems: [
      ...(networks.length === 0 ? [noNetworkProblem(service)] : taskProblems(view, service, tasks)),
      ...results.flatMap((result) => result.problems),
    ],
  }
}

function selectNetworks(service: string, all: readonly Network[], reference: string): readonly Network[] {
  if (reference === '' || all.length === 0) return all
  const named = all.filter((n) => specName(n.spec) === reference)
  const found = named.length > 0 ? named : all.filter((n) => n.id.startsWith(reference))
  if (found.length > 0) return found
  const names = all.map((n) => specName(n.spec)).join(', ')
  throw invalid('notAttached', `service ${service} is not attached to an overlay network ${reference}: use ${names}`)
}

function noNetworkProblem({ spec }: Service): TraceProblemJson {
  const name = specName(spec)
  const shared = spec?.task?.container?.host?.compose?.networkService
  return shared
    ? {
        Network: '',
        Cause: `service ${name} uses the network of ${shared}`,
        Remedy: `see shoal service trace ${shared}`,
      }
    : {
        Network: '',
        Cause: `service ${name} is attached to no overlay network, so other hosts have no name or route for it`,
        Remedy: `attach it: shoal service update --network-add NETWORK ${name}`,
      }
}

async function traceNetwork(
  m: ApiModules,
  { view, service, from, hasLeader, mayUse, signal }: Trace,
  network: Network,
): Promise<{ readonly trace: NetworkTraceJson; readonly problems: readonly TraceProblemJson[] }> {
  const plan = planNetwork(view, service, network)
  const all = sourcesOf(view, service, plan, { selfId: m.cluster.state().nodeId, hasLeader, mayUse })
  const sources = all.filter(({ node }) => !from || node.id === from.id)
  const failures: TraceProblemJson[] = []
  const fail = (Cause: string, Remedy: string) => failures.push({ Network: specName(network.spec), Cause, Remedy })
  if (sources.length === 0)
    fail(
      `${from ? `node ${hostnameOf(from)} has no` : 'no node has a'} running container on this network to send from`,
      all.length > 0
        ? `use --node with ${listed(all.map(({ node }) => hostnameOf(node)))}`
        : 'start a task or container on it',
    )
  let probed: Probed | null = null
  const endMs = m.clock.monotonic() + FALLBACK_MS
  for (const source of sources) {
    try {
      probed = { source, response: await probeFrom(m, source.node, probeRequest(view, service, plan, source), signal) }
    } catch (caught) {
      signal.throwIfAborted()
      fail(
        `cannot send from node ${hostnameOf(source.node)}: ${ShoalError.from(caught).message}`,
        'see shoal status, or use another --node',
      )
    }
    if (probed || m.clock.monotonic() > endMs) break
  }
  const trace = networkTrace(view, plan, probed)
  return { trace, problems: probed ? pathProblems(service, plan, trace) : failures }
}

async function probeFrom(
  m: ApiModules,
  node: Node,
  body: ProbeRequestJson,
  signal: AbortSignal,
): Promise<ProbeResponseJson> {
  if (node.id === m.cluster.state().nodeId) return m.engine.networks.probeService(body)
  if (node.status?.state === NodeState.NODE_DOWN) throw unavailable('nodeDown', 'it is down')
  const timeouts = { connectTimeoutMs: CONNECT_TIMEOUT_MS, responseTimeoutMs: RESPONSE_TIMEOUT_MS }
  return postToNode(m, { nodeId: node.id, path: NODE_PROBE_PATH, body, ...timeouts }, signal)
}
