// Keeps the services that mount absolute paths on the one node that has those paths. Pure.
import { type Node, NodeAvailability, NodeState, ProjectPath, ServiceSpec, TaskState } from '#proto'
import type { ComposeHost } from '../../../common/api/compose-host.js'
import type { CheckoutHostPaths, HostPathsPlan } from '../../../common/api/project-plan.js'
import { STACK_LABEL } from '../../../common/index.js'
import { overlap } from '../../../common/rules/mount-paths.js'
import { checkConstraint, clusterMs, hostnameOf, matchesConstraints } from '../../objects/index.js'
import { quotaConstraintsOf } from '../../quotas/nodes.js'
import { isRestricted } from '../../stack-policy/index.js'
import { ownVolumeFilter } from '../../stack-policy/volumes.js'
import type { ReadView } from '../../store/index.js'
import { bindingConstraint, findVolume, hasLeft, REPLACES_LABEL, VolumeIndex } from '../../volume-model/index.js'
import { servicesOf } from '../stacks/steps.js'
import { type PlanContext, refusal } from './contract.js'
import { hostPathsOf, nodeNamed, pinnedName } from './record.js'

/**
 * Returns the nodes that meet the constraints, and that the stack's quota allows. @throws invalid for a wrong
 * constraint
 */
export function eligibleNodes(view: ReadView, stack: string, constraints: readonly string[]): Node[] {
  for (const constraint of constraints) checkConstraint(constraint)
  const spec = ServiceSpec.create({ annotations: { name: '', labels: { [STACK_LABEL]: stack } } })
  const all = [...constraints, ...quotaConstraintsOf(view, spec)]
  return view.list('node').filter((node) => matchesConstraints(all, node))
}

/** Chooses the node for paths that have to be together. @throws conflict if none can have their data */
export function planHostPaths(
  context: PlanContext,
  { Paths, Services, Volumes }: CheckoutHostPaths,
  takenOver: ComposeHost | null,
): HostPathsPlan {
  const { view, stack, checkout, request } = context
  const services = checkout.Services.filter(({ Name }) => Services.includes(Name))
  const constraints = [...new Set(services.flatMap(({ Constraints }) => Constraints))]
  const eligible = eligibleNodes(view, stack, constraints)
  const paths = Paths.join(', ')
  if (eligible.length === 0)
    throw refusal(
      `${Services.join(', ')} must run on the node that has ${paths}, but no node meets all constraints (${constraints.join(', ')}): change them`,
    )
  const previous = previousNode(context, Paths)
  const isChosen = pinnedName(constraints) !== undefined
  const choose = `give ${Services[0]} the constraint node.hostname==NAME`
  if (previous && !previous.node && !isChosen)
    throw refusal(
      `${paths} is on ${previous.name}, which has left the swarm: let it join again with that path, or to use the path of another node, run "shoal node update --label-add ${REPLACES_LABEL}=${previous.name} NODE"`,
    )
  const hasFiles = takenOver?.Containers.some(({ Mounts }) =>
    Mounts.some(({ Source, IsWritable, IsEmpty }) => IsWritable && !IsEmpty && Paths.some((p) => overlap(p, Source))),
  )
  if (previous && hasFiles && previous.node?.id !== takenOver!.NodeID && !isChosen)
    throw refusal(
      `the stack has had ${paths} on ${previous.name}, and the containers of "compose up" have files there on ${takenOver!.Hostname}: ${choose} for the host whose data you want`,
    )
  const isOwn = isRestricted(request.caller) ? ownVolumeFilter(view, request.caller) : () => true
  const index = new VolumeIndex(view)
  const homes = Volumes.filter(isOwn).map((name) => dataNodeId(index, name))
  const byId = (id: string | undefined, among = eligible): Node | undefined => among.find((node) => node.id === id)
  const available = eligible.filter(
    ({ status, spec }) => status?.state === NodeState.NODE_READY && spec?.availability === NodeAvailability.ACTIVE,
  )
  const node =
    byId(previous?.node?.id) ??
    byId(takenOver?.NodeID) ??
    byId(homes.find((id) => byId(id) && !byId(id)!.status?.isLostInRebuild)) ??
    byId(checkout.NodeID, available) ??
    available[0] ??
    eligible[0]!
  if (hasFiles && !previous && node.id !== takenOver!.NodeID)
    context.warnings.push({
      Code: 'takeover_mount_left',
      Message: `the constraints move ${Services.join(', ')} to ${hostnameOf(node)}, and the contents of ${paths} stay on ${takenOver!.Hostname}`,
    })
  return { Paths, NodeID: node.id, Hostname: hostnameOf(node), Constraint: bindingConstraint(node.id) }
}

/** Returns the volume's home. Without one, as after `compose down`, the only node with its data will become that. */
function dataNodeId(index: VolumeIndex, name: string): string | undefined {
  const [copy, ...others] = index.dataCopies(name)
  return findVolume(index.view, name)?.home || (others.length === 0 ? copy?.node.id : undefined)
}

export const storedHostPaths = ({ Paths, NodeID, Hostname }: HostPathsPlan): ProjectPath[] =>
  Paths.map((path) => ProjectPath.create({ path, kind: 'host', nodeId: NodeID, hostname: Hostname }))

/**
 * Returns the node on which the project has one of the paths: by its services, or else by its record. `node` is null if
 * it has left.
 */
export function previousNode(
  { view, stack, record }: Pick<PlanContext, 'view' | 'stack' | 'record'>,
  paths: readonly string[],
): { readonly name: string; readonly node: Node | null } | null {
  const isAmong = (path: string): boolean => paths.some((other) => overlap(path, other))
  const users = servicesOf(view, stack).filter(({ spec }) => hostPathsOf(spec).some(isAmong))
  const [latest] = users
    .flatMap(({ id }) => view.tasksOfService(id))
    .filter((task) => task.nodeId && task.status?.state !== TaskState.TASK_REJECTED)
    .sort((a, b) => clusterMs(b.meta?.createdAt) - clusterMs(a.meta?.createdAt))
  const recorded = record?.hostPaths.findLast(({ path }) => isAmong(path))
  const name =
    pinnedName(users.flatMap(({ spec }) => spec?.task?.placement?.constraints ?? [])) ??
    latest?.nodeId ??
    (recorded?.nodeId || recorded?.hostname)
  if (name === undefined) return null
  const known = [...(record?.hostPaths ?? []), ...(record?.manifest?.paths ?? [])].find(({ nodeId }) => nodeId === name)
  if (known && hasLeft(view, known)) return { name: known.hostname, node: null }
  const node = nodeNamed(view, name, latest?.nodeId ?? recorded?.nodeId)
  return { name: node ? hostnameOf(node) : name, node }
}
