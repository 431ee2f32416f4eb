// Finds the nodes that have the absolute paths of projects (docs/internals/projects.md, "Absolute paths"). Pure.
import { resolve } from 'node:path'
import {
  type Mount,
  MountType,
  type Node,
  NodeState,
  type ProjectRecord,
  type Service,
  type ServiceSpec,
  type TaskSpec,
} from '#proto'
import { isOfProject } from '../../common/rules/listening.js'
import { isSystemPath, overlap } from '../../common/rules/mount-paths.js'
import { clusterMs, hostnameOf, isLostNode, matchesConstraints, stackOf } from '../objects/index.js'
import type { ReadView } from '../store/index.js'

/** The node label by which an operator gives a node the absolute paths of lost nodes. */
export const REPLACES_LABEL = 'shoal.replaces'
/** How long before a node is found unresponsive its host may already have joined again, in ms. */
const REJOIN_MS = 30_000

/** The absolute paths that a project has on one node. */
export interface PathBinding {
  readonly stack: string
  /** Empty if the node had left when the paths were recorded. */
  readonly nodeId: string
  /** The node's host name as the record has it. */
  readonly hostname: string
  readonly paths: readonly string[]
  /** The services that Shoal's constraint keeps on that node. */
  readonly services: readonly Service[]
}

/** Returns the paths of its node that a service mounts. A global service has those of all nodes, and does not count. */
export function hostPathsOf(spec: ServiceSpec | null): string[] {
  return pathsOnOneNode(spec, spec?.task?.container?.mounts ?? [])
}

/** Returns those of `hostPathsOf` that the service writes to. */
export function writtenHostPathsOf(spec: ServiceSpec | null): string[] {
  return pathsOnOneNode(
    spec,
    (spec?.task?.container?.mounts ?? []).filter(({ readonly }) => !readonly),
  )
}

function pathsOnOneNode(spec: ServiceSpec | null, mounts: readonly Mount[]): string[] {
  if (spec?.mode?.global || spec?.mode?.globalJob) return []
  return mounts
    .map(({ type, source, volumeDriver }) => (type === MountType.BIND ? source : (volumeDriver?.options.device ?? '')))
    .filter((source) => /^\/[^/]/.test(source))
    .map((source) => resolve(source))
}

/** Returns the bindings of all projects. */
export const pathBindings = (view: ReadView): PathBinding[] =>
  view.list('projectRecord').flatMap((record) => bindingsOf(view, record))

function bindingsOf(view: ReadView, { id: stack, hostPaths, manifest }: ProjectRecord): PathBinding[] {
  // Only the manifest has a directory below /tmp or /run that several services share.
  const entries = [
    ...hostPaths,
    ...(manifest?.paths ?? []).filter(({ kind, path }) => kind === 'host' && isSystemPath(path)),
  ]
  const nodes = new Map(entries.map((entry) => [entry.nodeId || entry.hostname, entry]))
  return [...nodes].map(([key, { nodeId, hostname }]) => {
    const paths = entries.flatMap((entry) => ((entry.nodeId || entry.hostname) === key ? entry.path : []))
    const place = { nodeId, hostname, paths }
    const services = view
      .list('service')
      .filter(({ spec, pendingDelete }) => stackOf(spec) === stack && !pendingDelete && isBound(spec, place))
    return { stack, ...place, services }
  })
}

/** Returns the constraint that a deploy adds to a service with an absolute path. It is the last of its constraints. */
export const bindingConstraint = (nodeId: string): string => `node.id==${nodeId}`

/** Whether the task's last constraint is that of the binding. Before 0.8.0, it named the host. */
export function hasBindingConstraint(
  task: TaskSpec | null | undefined,
  { nodeId, hostname }: Pick<PathBinding, 'nodeId' | 'hostname'>,
): boolean {
  const last = task?.placement?.constraints.at(-1)
  return isOfProject(task) && (last === bindingConstraint(nodeId) || last === `node.hostname==${hostname}`)
}

/** Whether the service mounts one of the binding's paths, and is kept on its node. */
export const isBound = (
  spec: ServiceSpec | null,
  binding: Pick<PathBinding, 'nodeId' | 'hostname' | 'paths'>,
): boolean =>
  hasBindingConstraint(spec?.task, binding) &&
  hostPathsOf(spec).some((path) => binding.paths.some((other) => overlap(path, other)))

/** Returns the paths of a binding that its services mount now. */
export const mountedPaths = ({ paths, services }: PathBinding): string[] =>
  paths.filter((path) => services.some(({ spec }) => hostPathsOf(spec).includes(resolve(path))))

/** Returns the constraints of a binding's services without the one that Shoal has added. */
export const ownConstraints = ({ services }: PathBinding): string[] => [
  ...new Set(
    services.flatMap(({ spec, quotaConstraints }) => [
      ...spec!.task!.placement!.constraints.slice(0, -1),
      ...quotaConstraints,
    ]),
  ),
]

/**
 * Returns the node that is up with the last host name of a lost node. While the lost node may return, that has to be a node
 * that has joined since, and not one that always had the same name.
 */
export function successorOf(
  view: ReadView,
  { nodeId, hostname }: Pick<PathBinding, 'nodeId' | 'hostname'>,
): Node | undefined {
  const former = view.get('node', nodeId)
  if (!isLostNode(former)) return undefined
  const mayReturn = former !== null && !former.status?.isLostInRebuild
  const sinceMs = mayReturn ? clusterMs(former.status?.unresponsiveSince ?? former.meta?.updatedAt) - REJOIN_MS : 0
  return view
    .list('node')
    .find(
      (node) =>
        node.status?.state === NodeState.NODE_READY &&
        hostnameOf(node).toLowerCase() === hostname.toLowerCase() &&
        clusterMs(node.meta?.createdAt) >= sinceMs,
    )
}

/** Whether the binding's node is gone for good: it was removed, lost in a rebuild, or has a successor. */
export function hasLeft(view: ReadView, binding: Pick<PathBinding, 'nodeId' | 'hostname'>): boolean {
  const node = view.get('node', binding.nodeId)
  return node === null || Boolean(node.status?.isLostInRebuild) || successorOf(view, binding) !== undefined
}

/** Returns the host names in a node's label `shoal.replaces`. */
export const replacedNames = ({ spec }: Node): string[] =>
  spec?.annotations?.labels[REPLACES_LABEL]?.split(',').map((name) => name.trim().toLowerCase()) ?? []

/** Whether the node's label `shoal.replaces` gives it the binding's paths. */
export const isReplacedBy = (view: ReadView, binding: PathBinding, node: Node): boolean =>
  replacedNames(node).includes(binding.hostname.toLowerCase()) &&
  isLostNode(view.get('node', binding.nodeId)) &&
  !isLostNode(node) &&
  matchesConstraints(ownConstraints(binding), node)
