// What the leader asks of the nodes before a cutover stops anything: the images, the open ports and the connections. Only on the leader.
import { type Deployment, MountType, NodeAvailability, type ServiceSpec, type StopPreparation } from '#proto'
import { imagesOfTask } from '../../../common/rules/task-images.js'
import { clusterMs, holdsNode, hostnameOf, isJob, isLostNode, matchingNodes } from '../../objects/index.js'
import { isReachable } from '../../project-policy/index.js'
import type { ReadView } from '../../store/index.js'
import { findVolume } from '../../volume-model/index.js'
import { askNode } from '../projects/nodes.js'
import type { ProjectModules } from '../projects/phase-contract.js'
import { imageRoute, nodesWithout } from '../projects/protection-phases.js'
import { mountsOf } from '../projects/record.js'
import { nameOf, serviceNamed, servicesOf } from '../stacks/steps.js'
import { newSpecsOf } from './cutover.js'
import type { CheckModules } from './domain-checks.js'
import { observeServices } from './observed-services.js'
import { readConnections } from './outbound-connections.js'
import type { StackConnections } from './tunnels.js'

/** How long a node may take to fetch an image, in ms. */
const FETCH_TIMEOUT_MS = 10 * 60_000
/** If no more nodes than this could get a service's task, all of them fetch its image. */
const FETCHING_NODES_MAX = 5

/**
 * Has the nodes that may run the new tasks fetch their images from the copy's node, or else from the leader. After a
 * failure the task pulls its image itself, and reports the error.
 */
export async function fetchImages(
  modules: ProjectModules,
  deployment: Deployment,
  { signal, onProgress }: { readonly signal: AbortSignal; readonly onProgress: (message: string) => Promise<void> },
): Promise<void> {
  const view = modules.store.view()
  const wanted = new Map<string, Set<string>>()
  for (const spec of newSpecsOf(view, deployment))
    for (const reference of imagesOfTask(spec.task))
      wanted.set(reference, new Set([...(wanted.get(reference) ?? []), ...likelyNodeIds(view, deployment.stack, spec)]))
  for (const [reference, nodeIds] of wanted) {
    const nodes = [...nodeIds].flatMap((id) => view.get('node', id) ?? []).filter((node) => !isLostNode(node))
    const lacking = await nodesWithout(modules, reference, nodes)
    if (lacking.length === 0) continue
    if ((await modules.lookUpImage(reference)).digest === '') {
      await onProgress(`Pulling image ${reference.split('@')[0]}`)
      // A worker gets the registry's login only for the image of one of its tasks.
      const path = `/shoal/node/stack-images/${encodeURIComponent(deployment.stack)}?${new URLSearchParams({ reference })}`
      await Promise.allSettled([
        askNode(modules, { nodeId: modules.selfId(), path, body: {}, timeoutMs: FETCH_TIMEOUT_MS, signal }),
      ])
      signal.throwIfAborted()
    }
    const { digest } = await modules.lookUpImage(reference)
    if (digest === '') continue
    await modules.permitImage(
      reference,
      lacking.map(({ id }) => id),
    )
    await onProgress(`Copying image ${reference.split('@')[0]} to ${lacking.map(hostnameOf).join(', ')}`)
    const request = { path: imageRoute(reference, digest), body: {}, timeoutMs: FETCH_TIMEOUT_MS, signal }
    await Promise.allSettled(lacking.map(({ id }) => askNode(modules, { ...request, nodeId: id })))
    signal.throwIfAborted()
  }
}

/**
 * Returns the nodes that may get a service's new tasks: the homes of its volumes, or else the nodes that meet its constraints.
 * If those are many, it returns the nodes on which its stack runs.
 */
function likelyNodeIds(view: ReadView, stack: string, spec: ServiceSpec): string[] {
  const homes = mountsOf(spec).flatMap(({ source }) => findVolume(view, source)?.home || [])
  if (homes.length > 0) return homes
  const quotaConstraints = servicesOf(view, stack)[0]?.quotaConstraints ?? []
  const matching = matchingNodes({ spec, quotaConstraints }, view.list('node')).filter(
    (node) => node.spec?.availability === NodeAvailability.ACTIVE,
  )
  if (matching.length <= FETCHING_NODES_MAX) return matching.map(({ id }) => id)
  const own = serviceNamed(view, stack, nameOf(spec))
  const services = own && !isJob(own) && spec.task?.placement?.constraints.length ? [own] : servicesOf(view, stack)
  return services.flatMap(({ id }) => view.tasksOfService(id).filter(holdsNode)).map(({ nodeId }) => nodeId)
}

type Listeners = Pick<StopPreparation, 'listeningServices' | 'nonListeningServices'>

/** What the running tasks of a stack do, by the names of their services. */
export interface StackActivity extends Listeners {
  readonly connections: StackConnections
  /** When that was observed, in ms of cluster time. */
  readonly observedMs: number
}

/** Asks the nodes which of the stack's services listen, and which have connections. Each request has its own timeout. */
export async function observeActivity(
  modules: CheckModules,
  stack: string,
  signal: AbortSignal = new AbortController().signal,
): Promise<StackActivity> {
  const [listeners, connections] = await Promise.all([
    observeListeners(modules, stack, signal),
    readConnections(modules, stack, signal),
  ])
  return { ...listeners, connections, observedMs: clusterMs(modules.store.now()) }
}

/** Asks which of the stack's services listen on a port. One that may listen on a Unix socket for another is in neither list. */
async function observeListeners(modules: CheckModules, stack: string, signal: AbortSignal): Promise<Listeners> {
  const specs = servicesOf(modules.store.view(), stack).map(({ spec }) => spec!)
  const sourcesOf = (spec: ServiceSpec): string[] =>
    mountsOf(spec).flatMap(({ type, source }) => (type === MountType.TMPFS || source === '' ? [] : source))
  const asked = specs.filter((spec) => !isReachable({ spec }) && !isJob({ spec }))
  const observed = await observeServices(modules, asked, signal)
  const portCount = (spec: ServiceSpec): number | undefined => observed.get(nameOf(spec))?.ports?.length
  const mayShareSocket = (spec: ServiceSpec): boolean => {
    const { unixSockets } = observed.get(nameOf(spec))!
    // Without the node's report, only a service with clients is taken for a proxy.
    const peers = specs.filter((other) => other !== spec && (unixSockets || isReachable({ spec: other })))
    const shared = new Set(peers.flatMap(sourcesOf))
    return unixSockets?.length !== 0 && sourcesOf(spec).some((source) => shared.has(source))
  }
  return {
    listeningServices: asked.filter(portCount).map(nameOf),
    nonListeningServices: asked.filter((spec) => portCount(spec) === 0 && !mayShareSocket(spec)).map(nameOf),
  }
}
