// What differs in an import whose other managers run Shoal 0.2.0. Any of them may be the leader during the switch. No I/O.

import { stringifyJson } from '../../common/exact-json.js'
import { compareShoalVersions } from '../../common/shoal-version.js'
import { hostnameOf, isBind, mountsOf, type Service } from './objects.js'
import type { Inventory } from './plan.js'
import { isNamedVolume } from './plan-volumes.js'
import type { TaskRecord } from './progress.js'

/** The first version that keeps imported slots on their nodes, and knows `untilUpdate`. */
const VERSION = '0.3.0'

/** The host names of the managers that have an earlier version installed. */
export function olderManagers({ nodes, hosts }: Pick<Inventory, 'nodes' | 'hosts'>): string[] {
  return nodes
    .filter(({ ID, Spec }) => {
      const facts = hosts.get(ID)
      const version = typeof facts === 'object' && facts.hasAgent && facts.shoalVersion
      return Spec.Role === 'manager' && version && compareShoalVersions(version, `${VERSION}-0`) < 0
    })
    .map(hostnameOf)
    .sort()
}

export const upgradeRemedy = (managers: readonly string[]): string =>
  `install Shoal ${VERSION} or later on ${managers.join(', ')}`

/**
 * Whether such a leader could start a task on the data of another slot, in a way that the task notices. It numbers the
 * slots from 1, and follows only constraints and the homes of volumes.
 */
export function needsOwnSlots(
  inventory: Inventory,
  service: Service,
  { tasks, hasHome }: { readonly tasks: readonly TaskRecord[]; readonly hasHome: boolean },
): boolean {
  const { Spec } = service
  const hasData = mountsOf(Spec).some((mount) => !mount.ReadOnly && (isBind(mount) || isNamedVolume(mount)))
  if (!hasData || !knowsSlot(inventory, service)) return false
  const hasGap = tasks.length !== Spec.Mode.Replicated?.Replicas || tasks.some(({ slot }) => slot > tasks.length)
  return hasGap || (!hasHome && new Set(tasks.map(({ targetNodeId }) => targetNodeId)).size > 1)
}

/** A task learns its slot from a template: in its spec, or in a config or secret. */
function knowsSlot({ configs, secrets }: Inventory, { Spec: { TaskTemplate } }: Service): boolean {
  const { Configs, Secrets } = TaskTemplate.ContainerSpec ?? {}
  const ids = [...(Configs ?? []).map((c) => c.ConfigID), ...(Secrets ?? []).map((s) => s.SecretID)]
  return (
    /\.Task\.(Slot|Name)\b/.test(stringifyJson(TaskTemplate)) ||
    [...configs, ...secrets].some(({ ID, Spec }) => ids.includes(ID) && Spec.Templating?.Name)
  )
}
