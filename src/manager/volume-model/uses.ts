import { type Mount, MountType, type Service, type Task } from '#proto'
import { groupLabels } from '../../common/rules/volume-group.js'
import { groupOf } from '../../common/rules/volume-kind.js'
import { isGlobal, maxReplicas } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { mergeUses, volumeUses } from '../objects/volume-uses.js'
import type { VolumeUse } from './contract.js'
import { volumeObject } from './lookup.js'

export {
  isLocalVolume,
  mountsNamedVolume,
  sampleTask,
  sampleTasksByVolume,
  volumeUseOf,
  volumeUses,
} from '../objects/volume-uses.js'

/** The task's volumes by what has a home: all mounts of a group's members are one use of the group. */
export function homeUses(view: Pick<ReadView, 'byName' | 'list'>, task: Task): readonly VolumeUse[] {
  return byGroup(volumeUses(task), (use) => groupOf(volumeObject(view, use.name)) ?? '')
}

/** The same as it will be when all volumes are in the groups that their labels ask for. */
export function wantedHomeUses(view: Pick<ReadView, 'byName' | 'list'>, task: Task): readonly VolumeUse[] {
  return byGroup(volumeUses(task), (use) => use.group ?? groupOf(volumeObject(view, use.name)) ?? '')
}

/** The last result of `byGroup` for each task's uses, with the name of each use's group. */
const groupedUses = new WeakMap<
  readonly VolumeUse[],
  { readonly groups: readonly string[]; readonly merged: readonly VolumeUse[] }
>()

function byGroup(uses: readonly VolumeUse[], groupNameOf: (use: VolumeUse) => string): readonly VolumeUse[] {
  const groups = uses.map(groupNameOf)
  if (groups.every((name) => name === '')) return uses
  const last = groupedUses.get(uses)
  if (last?.groups.every((name, i) => name === groups[i])) return last.merged
  const merged = mergeByGroup(uses, groups)
  groupedUses.set(uses, { groups, merged })
  return merged
}

/** A group has only the labels of mounts that name it. */
function mergeByGroup(uses: readonly VolumeUse[], groups: readonly string[]): readonly VolumeUse[] {
  const byName = new Map<string, VolumeUse>()
  for (const [i, own] of uses.entries()) {
    const name = groups[i]!
    const labels = own.group === name ? groupLabels(own.labels) : {}
    const use = name === '' ? own : { ...own, name, labels, members: [own.name] }
    const first = byName.get(use.name)
    byName.set(use.name, first ? mergeUses(first, use) : use)
  }
  return [...byName.values()]
}

/** Whether the task is the only one of its service that mounts this volume at a time. */
export function isSoleUser(service: Service | null, use: VolumeUse): boolean {
  if (service === null || isGlobal(service)) return false
  const { replicated, replicatedJob } = service.spec?.mode ?? {}
  const concurrent = replicated
    ? maxReplicas(service)
    : ((replicatedJob?.maxConcurrent || replicatedJob?.totalCompletions) ?? 0)
  return use.isPerSlot || concurrent <= 1
}

/** Network file systems, which the local driver mounts on any node. */
const REMOTE_TYPES = /^(nfs4?|cifs|smb3|ceph|glusterfs)$/

/** Whether the mount has data that stays on its node. Read-only bind mounts and sockets are no data. */
export function hasLocalData({ type, source, readonly, volumeDriver }: Mount): boolean {
  if (type === MountType.BIND) return !readonly && !source.endsWith('.sock')
  const isLocal =
    ['', 'local'].includes(volumeDriver?.name ?? '') && !REMOTE_TYPES.test(volumeDriver?.options.type ?? '')
  return type === MountType.VOLUME && isLocal
}
