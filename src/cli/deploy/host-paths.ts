// Keeps the services that mount absolute paths together. The leader chooses their node. Pure.

import type { CheckoutHostPaths, HostPathsPlan } from '../../common/api/project-plan.js'
import { overlap } from '../../common/rules/mount-paths.js'
import { labelledGroup } from '../../common/rules/volume-group.js'
import type { Project } from '../../compose/index.js'
import { mapServices } from '../../compose/translate/index.js'
import { type Classification, type ClassifiedMount, HOME_LABEL } from './classify-mounts.js'

/** The node of a service's absolute paths. */
export interface PinnedNode {
  readonly hostname: string
  readonly constraint: string
}

/** The sets of absolute paths that have to be on one node. `nameOf` gives a service's key in the Compose file. */
export const colocatedPaths = (
  { project, mounts }: Classification,
  nameOf = (service: string): string => service,
): CheckoutHostPaths[] =>
  colocatedMounts(project, mounts).map((together) => ({
    Paths: [...new Set(together.filter(isHostPath).map((mount) => mount.shownSource))],
    Services: [...new Set(together.map((mount) => nameOf(mount.service)))],
    Volumes: together.flatMap(({ kind, mount }) =>
      kind === 'volume' ? (project.volumes[mount.source!]?.name ?? []) : [],
    ),
  }))

/** The node that the plan has for each service with an absolute path. */
export const pinnedNodes = ({ mounts }: Classification, planned: readonly HostPathsPlan[]): Map<string, PinnedNode> =>
  new Map(
    mounts.filter(isHostPath).map(({ service, shownSource }) => {
      const { Hostname, Constraint } = planned.find(({ Paths }) => Paths.includes(shownSource))!
      return [service, { hostname: Hostname, constraint: Constraint }]
    }),
  )

/** Adds the constraints for the chosen nodes. */
export const withPinnedNodes = (project: Project, pinned: ReadonlyMap<string, PinnedNode>): Project =>
  mapServices(project, (service, name) => {
    const node = pinned.get(name)
    if (!node) return service
    const placement = service.deploy?.placement
    // The leader changes only the last constraint when another node takes over the paths, so a user's equal one stays too.
    const constraints = [...new Set(placement?.constraints), node.constraint]
    return { ...service, deploy: { ...service.deploy, placement: { ...placement, constraints } } }
  })

const isHostPath = (mount: ClassifiedMount): boolean => mount.kind === 'host'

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
