// Keeps the services that mount absolute paths on the one node that has those paths.

import { resolve } from 'node:path'
import type { ComposeHost } from '../../common/api/compose-host.js'
import type { NodeJson } from '../../common/api/node.js'
import { overlap } from '../../common/rules/mount-paths.js'
import { labelledGroup } from '../../common/rules/volume-group.js'
import type { Project } from '../../compose/index.js'
import type { Service, Task } from '../../compose/stack/index.js'
import { mapServices } from '../../compose/translate/index.js'
import { Exit } from '../command.js'
import { stackPath } from '../stack/history.js'
import { stackFilter } from '../stack/queries.js'
import { mountsOfSpec } from '../stack/spec-mounts.js'
import { type Classification, type ClassifiedMount, HOME_LABEL } from './classify-mounts.js'
import type { DeployContext } from './contract.js'
import type { DeployedStack } from './deployed-stack.js'

/** The node of a service's absolute paths. */
export interface PinnedNode {
  readonly hostname: string
  readonly constraint: string
}

/** Chooses the node for each service that mounts an absolute path. @throws Exit if their constraints leave none */
export async function chooseNodes(
  { api, context }: Pick<DeployContext, 'api' | 'context'>,
  { project, mounts }: Classification,
  deployed: DeployedStack,
  takenOver: ComposeHost | null = null,
): Promise<Map<string, PinnedNode>> {
  const pinned = new Map<string, PinnedNode>()
  if (!mounts.some(isHostPath)) return pinned
  const [nodes, tasks, info] = await Promise.all([
    api.get<NodeJson[]>('/nodes'),
    api.get<Task[]>('/tasks', { filters: stackFilter(project.name) }),
    api.get<{ Swarm: { NodeID: string } }>('/info'),
  ])
  for (const together of colocatedMounts(project, mounts)) {
    const onHost = together.filter(isHostPath)
    const paths = [...new Set(onHost.map((mount) => mount.shownSource))]
    const services = [...new Set(together.map((mount) => mount.service))]
    const constraint = [
      ...new Set(services.flatMap((name) => project.services[name]!.deploy?.placement?.constraints ?? [])),
    ]
    const { NodeIDs } = await api.get<{ NodeIDs: string[] }>(`${stackPath(project.name)}/nodes`, { constraint })
    const eligible = nodes.filter((node) => NodeIDs.includes(node.ID))
    if (eligible.length === 0)
      throw new Exit(
        1,
        `${services.join(', ')} must run on the node that has ${paths.join(', ')}, but no node meets all constraints (${constraint.join(', ')}): change them`,
      )

    const users = deployed.services.filter((service) =>
      hostPathsOf(service).some((a) => paths.some((b) => overlap(a, b))),
    )
    const previous = takenOver ? { name: takenOver.Hostname, id: takenOver.NodeID } : previousNode(users, tasks, nodes)
    const homes = together.map(({ mount }) => deployed.homes.get(project.volumes[mount.source!]?.name ?? '')?.NodeID)
    const byId = (id: string | undefined, among = eligible): NodeJson | undefined =>
      among.find((node) => node.ID === id)
    const available = eligible.filter((node) => node.Status.State === 'ready' && node.Spec.Availability === 'active')
    if (previous && !previous.id && !constraint.some((text) => PIN.test(text)))
      throw new Exit(
        1,
        `${paths.join(', ')} is on ${previous.name}, which has left the swarm: let it join again, or give ${onHost[0]!.service} the constraint node.hostname==NAME to use the path of another node`,
      )
    const node =
      byId(previous?.id) ??
      byId(homes.find((id) => byId(id))) ??
      byId(info.Swarm.NodeID, available) ??
      available[0] ??
      eligible[0]!
    const hostname = hostnameOf(node)
    if (previous && previous.id !== node.ID)
      context.warn(
        `the constraints move ${services.join(', ')} to ${hostname}, and the contents of ${paths.join(', ')} stay on ${previous.name}`,
      )
    // A host keeps its name, but not its ID, when it joins again or the swarm is rebuilt.
    const isAmbiguous = nodes.some(
      (other) => other !== node && other.Status.State !== 'down' && hostnameOf(other) === hostname,
    )
    const pin = isAmbiguous ? `node.id==${node.ID}` : `node.hostname==${hostname}`
    for (const { service } of onHost) pinned.set(service, { hostname, constraint: pin })
  }
  return pinned
}

/** Adds the constraints for the chosen nodes. */
export const withPinnedNodes = (project: Project, pinned: ReadonlyMap<string, PinnedNode>): Project =>
  mapServices(project, (service, name) => {
    const node = pinned.get(name)
    if (!node) return service
    const placement = service.deploy?.placement
    const constraints = [...new Set([...(placement?.constraints ?? []), node.constraint])]
    return { ...service, deploy: { ...service.deploy, placement: { ...placement, constraints } } }
  })

const PIN = /^\s*node\.(?:hostname|id)\s*==\s*(\S+)\s*$/
const isHostPath = (mount: ClassifiedMount): boolean => mount.kind === 'host'
const hostnameOf = (node: NodeJson): string => node.Description?.Hostname ?? node.ID

/** Divides the mounts into sets that must be on one node, by service, path and home. Each set has an absolute path. */
function colocatedMounts(project: Project, mounts: readonly ClassifiedMount[]): ClassifiedMount[][] {
  const homeOf = ({ kind, mount }: ClassifiedMount): string => {
    if (kind !== 'volume') return ''
    const labels = { ...project.volumes[mount.source!]?.labels, ...mount.volume?.labels }
    return labelledGroup(labels) || (labels[HOME_LABEL] === 'one' ? mount.source! : '')
  }
  const areColocated = (a: ClassifiedMount, b: ClassifiedMount): boolean =>
    a.service === b.service ||
    (isHostPath(a) && isHostPath(b) ? overlap(a.shownSource, b.shownSource) : homeOf(a) === homeOf(b))
  const rest = new Set(mounts.filter((mount) => isHostPath(mount) || homeOf(mount) !== ''))
  const sets: ClassifiedMount[][] = []
  for (const first of mounts.filter(isHostPath)) {
    if (!rest.delete(first)) continue
    const set = [first]
    for (const member of set)
      for (const other of rest) if (areColocated(member, other) && rest.delete(other)) set.push(other)
    sets.push(set)
  }
  return sets
}

/** The paths of its node that a deployed service mounts. A global service has those of all nodes, and does not count. */
function hostPathsOf({ Spec }: Service): string[] {
  if (Spec.Mode.Global || Spec.Mode.GlobalJob) return []
  const devices = mountsOfSpec(Spec, 'volume').flatMap(
    (mount) => mount.VolumeOptions?.DriverConfig?.Options?.device ?? [],
  )
  const sources = [...mountsOfSpec(Spec, 'bind').map((mount) => mount.Source!), ...devices]
  return sources.filter((source) => /^\/./.test(source)).map((source) => resolve(source))
}

/** The node that the services are constrained to, or else that of their latest task. It has no `id` if it has left. */
function previousNode(
  services: readonly Service[],
  tasks: readonly Task[],
  nodes: readonly NodeJson[],
): { readonly name: string; readonly id: string | undefined } | null {
  const constraints = services.flatMap(({ Spec }) => (Spec.TaskTemplate.Placement?.Constraints ?? []) as string[])
  const latest = tasks
    .filter(
      (task) => task.NodeID && task.Status.State !== 'rejected' && services.some(({ ID }) => ID === task.ServiceID),
    )
    .sort((a, b) => Date.parse(b.CreatedAt) - Date.parse(a.CreatedAt))[0]
  const name = constraints.flatMap((text) => PIN.exec(text)?.[1] ?? []).at(-1) ?? latest?.NodeID
  if (name === undefined) return null
  const named = nodes.filter((node) => node.ID === name || hostnameOf(node).toLowerCase() === name.toLowerCase())
  const up = named.filter((node) => node.Status.State !== 'down')
  const node = up.find(({ ID }) => ID === latest?.NodeID) ?? up[0] ?? named[0]
  return { name: node ? hostnameOf(node) : name, id: node?.ID }
}
