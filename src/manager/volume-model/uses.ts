import { type Mount, MountType, NodeDescription, type Service, type ServiceSpec, Task } from '#proto'
import { STACK_LABEL } from '../../common/rules/stack-label.js'
import { expandTemplate } from '../../common/rules/swarm-template.js'
import { templateValues } from '../../common/rules/task-template.js'
import { groupLabels, labelledGroup } from '../../common/rules/volume-group.js'
import { groupOf } from '../../common/rules/volume-kind.js'
import { isGlobal, maxReplicas } from '../objects/index.js'
import type { ReadView } from '../store/contract.js'
import type { VolumeUse } from './contract.js'
import { volumeObject } from './lookup.js'

const NONE: readonly VolumeUse[] = []
/** Objects of the store never change. */
const usesByTask = new WeakMap<Task, readonly VolumeUse[]>()
const samplesByService = new WeakMap<object, Task[]>()

/** The named local volumes that the task mounts, each once. */
export function volumeUses(task: Task): readonly VolumeUse[] {
  const mounts = task.spec?.container?.mounts
  if (!mounts?.some(isNamedLocal)) return NONE
  let uses = usesByTask.get(task)
  if (uses === undefined) {
    const byName = new Map<string, VolumeUse>()
    for (const use of mounts.filter(isNamedLocal).flatMap((mount) => useOf(mount, task) ?? [])) {
      const first = byName.get(use.name)
      byName.set(use.name, first ? merged(first, use) : use)
    }
    uses = [...byName.values()]
    usesByTask.set(task, uses)
  }
  return uses
}

/** The same by what has a home: all mounts of a group's members are one use of the group. */
export function homeUses(view: Pick<ReadView, 'byName' | 'list'>, task: Task): readonly VolumeUse[] {
  return byGroup(volumeUses(task), (use) => groupOf(volumeObject(view, use.name)) ?? '')
}

/** The same as it will be when all volumes are in the groups that their labels ask for. */
export function wantedHomeUses(view: Pick<ReadView, 'byName' | 'list'>, task: Task): readonly VolumeUse[] {
  return byGroup(volumeUses(task), (use) => use.group ?? groupOf(volumeObject(view, use.name)) ?? '')
}

/** A group has only the labels of mounts that name it. */
function byGroup(uses: readonly VolumeUse[], groupNameOf: (use: VolumeUse) => string): readonly VolumeUse[] {
  if (!uses.some(groupNameOf)) return uses
  const byName = new Map<string, VolumeUse>()
  for (const own of uses) {
    const name = groupNameOf(own)
    const labels = own.group === name ? groupLabels(own.labels) : {}
    const use = name === '' ? own : { ...own, name, labels, members: [own.name] }
    const first = byName.get(use.name)
    byName.set(use.name, first ? merged(first, use) : use)
  }
  return [...byName.values()]
}

const merged = (first: VolumeUse, other: VolumeUse): VolumeUse => ({
  ...first,
  labels: { ...other.labels, ...first.labels },
  group: first.group ?? other.group,
  isWritable: first.isWritable || other.isWritable,
  ...(first.members && { members: [...first.members, ...(other.members ?? [])] }),
})

/** As `volumeUses`, for one mount; null if it has no such volume. */
export const volumeUseOf = (mount: Mount, task: Task): VolumeUse | null =>
  isNamedLocal(mount) ? useOf(mount, task) : null

/** The task that the service would create in a slot, as far as volumes and placement depend on it. */
export function sampleTask(service: Pick<Service, 'id' | 'spec'> & Partial<Service>, slot = 1): Task {
  const samples = samplesByService.get(service) ?? []
  samplesByService.set(service, samples)
  samples[slot] ??= Task.create({
    serviceId: service.id,
    quotaConstraints: service.quotaConstraints ?? [],
    slot: service.spec?.mode?.global || service.spec?.mode?.globalJob ? 0 : slot,
    spec: service.spec?.task ?? null,
    serviceAnnotations: service.spec?.annotations ?? null,
    endpoint: { spec: service.spec?.endpoint ?? null, ports: [], virtualIps: [] },
  })
  return samples[slot]
}

/** Whether the service's current spec has a mount that `volumeUses` may return. */
export const mountsNamedVolume = (spec: ServiceSpec | null): boolean =>
  spec?.task?.container?.mounts.some(isNamedLocal) ?? false

/** Whether the task is the only one of its service that mounts this volume at a time. */
export function isSoleUser(service: Service | null, use: VolumeUse): boolean {
  if (service === null || isGlobal(service)) return false
  const { replicated, replicatedJob } = service.spec?.mode ?? {}
  const concurrent = replicated
    ? maxReplicas(service)
    : ((replicatedJob?.maxConcurrent || replicatedJob?.totalCompletions) ?? 0)
  return use.isPerSlot || concurrent <= 1
}

const isNamedLocal = (mount: Mount): boolean => mount.source !== '' && isLocalVolume(mount)

/** Whether the mount is of a volume without a plugin or driver options. */
export const isLocalVolume = ({ type, volumeDriver }: Mount): boolean =>
  type === MountType.VOLUME &&
  (volumeDriver === null ||
    (['', 'local'].includes(volumeDriver.name) && Object.keys(volumeDriver.options).length === 0))

/** Network file systems, which the local driver mounts on any node. */
const REMOTE_TYPES = /^(nfs4?|cifs|smb3|ceph|glusterfs)$/

/** Whether the mount has data that stays on its node. Read-only bind mounts and sockets are no data. */
export function hasLocalData({ type, source, readonly, volumeDriver }: Mount): boolean {
  if (type === MountType.BIND) return !readonly && !source.endsWith('.sock')
  const isLocal =
    ['', 'local'].includes(volumeDriver?.name ?? '') && !REMOTE_TYPES.test(volumeDriver?.options.type ?? '')
  return type === MountType.VOLUME && isLocal
}

/** Null if the name differs between nodes or between the tasks of a slot. */
function useOf(mount: Mount, task: Task): VolumeUse | null {
  const expand = (text: string, variant: string, slot = task.slot): string => {
    if (!text.includes('{{')) return text
    const description = NodeDescription.create({ hostname: variant, platform: { os: variant, architecture: variant } })
    return expandTemplate(
      text,
      templateValues({ ...task, id: variant, nodeId: variant, slot }, { id: variant, description }),
    )
  }
  try {
    const name = expand(mount.source, 'a')
    if (name === '' || name !== expand(mount.source, 'b')) return null
    const labels = Object.entries(mount.volumeLabels).flatMap(([key, text]) => {
      const value = expand(text, 'a')
      return value === expand(text, 'b') ? [[key, value] as const] : []
    })
    return {
      name,
      labels: Object.fromEntries(labels),
      group: labelledGroup(Object.fromEntries(labels), task.serviceAnnotations?.labels[STACK_LABEL] ?? ''),
      isWritable: !mount.readonly,
      isPerSlot: name !== expand(mount.source, 'a', task.slot + 1),
    }
  } catch {
    // The node rejects the task with the template's error.
    return null
  }
}
