// The named volumes that tasks and services mount. The store indexes both by these names. Pure.
import { type Mount, MountType, NodeDescription, type Service, type ServiceSpec, Task } from '#proto'
import { STACK_LABEL } from '../../common/rules/stack-label.js'
import { expandTemplate } from '../../common/rules/swarm-template.js'
import { templateValues } from '../../common/rules/task-template.js'
import { labelledGroup } from '../../common/rules/volume-group.js'
import { desiredReplicas } from './replicas.js'

/** A task's mount of a named local volume without driver options, whose name depends on neither node nor task id. */
export interface VolumeUse {
  /** With templates expanded, as are the labels. */
  readonly name: string
  readonly labels: Readonly<Record<string, string>>
  readonly isWritable: boolean
  /** Whether each slot has a volume of its own: the name contains `{{.Task.Slot}}`. */
  readonly isPerSlot: boolean
  /** The group that its label asks for, which it may not be in yet. "" for `none`; null without the label. */
  readonly group: string | null
  /** If `name` is that of a group (`homeUses`): the members that the task mounts. */
  readonly members?: readonly string[]
}

/** For per-slot volumes, at most this many slots of a service are looked at. */
const SLOTS_MAX = 10_000

const NONE: readonly VolumeUse[] = []
/** Objects of the store never change. */
const usesByTask = new WeakMap<Task, readonly VolumeUse[]>()
const samplesByService = new WeakMap<object, Task[]>()
const samplesByVolume = new WeakMap<Service, ReadonlyMap<string, readonly Task[]>>()

/** The named local volumes that the task mounts, each once. */
export function volumeUses(task: Task): readonly VolumeUse[] {
  const mounts = task.spec?.container?.mounts
  if (!mounts?.length) return NONE
  let uses = usesByTask.get(task)
  if (uses === undefined) {
    if (!mounts.some(isNamedLocal)) return NONE
    const byName = new Map<string, VolumeUse>()
    for (const use of mounts.filter(isNamedLocal).flatMap((mount) => useOf(mount, task) ?? [])) {
      const first = byName.get(use.name)
      byName.set(use.name, first ? mergeUses(first, use) : use)
    }
    uses = [...byName.values()]
    usesByTask.set(task, uses)
  }
  return uses
}

/** Combines two mounts of one volume or group. */
export const mergeUses = (first: VolumeUse, other: VolumeUse): VolumeUse => ({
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
  const samples = samplesByService.getOrInsert(service, [])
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

/**
 * Returns the service's sample tasks, by the name of each volume that they mount and each group that their labels ask for.
 * A volume that all slots share has only the task of the first.
 */
export function sampleTasksByVolume(service: Service): ReadonlyMap<string, readonly Task[]> {
  if (service.pendingDelete || !mountsNamedVolume(service.spec)) return new Map()
  const known = samplesByVolume.get(service)
  if (known) return known
  const samples = new Map<string, Task[]>()
  const slots = slotsWithOwnVolumes(service)
  for (let slot = 1; slot <= slots; slot++) {
    const task = sampleTask(service, slot)
    const uses = volumeUses(task).filter((use) => slot === 1 || use.isPerSlot)
    for (const name of new Set(uses.flatMap((use) => (use.group ? [use.name, use.group] : use.name))))
      samples.getOrInsert(name, []).push(task)
  }
  samplesByVolume.set(service, samples)
  return samples
}

function slotsWithOwnVolumes(service: Service): number {
  if (!volumeUses(sampleTask(service)).some((use) => use.isPerSlot)) return 1
  const { replicated, replicatedJob } = service.spec?.mode ?? {}
  // The slots of a job count from 0.
  const slots = replicated ? desiredReplicas(service) : (replicatedJob?.totalCompletions ?? 1) - 1
  return Math.min(SLOTS_MAX, Math.max(1, slots))
}

/** Whether the service's current spec has a mount that `volumeUses` may return. */
export const mountsNamedVolume = (spec: ServiceSpec | null): boolean =>
  spec?.task?.container?.mounts.some(isNamedLocal) ?? false

const isNamedLocal = (mount: Mount): boolean => mount.source !== '' && isLocalVolume(mount)

/** Whether the mount is of a volume without a plugin or driver options. */
export const isLocalVolume = ({ type, volumeDriver }: Mount): boolean =>
  type === MountType.VOLUME &&
  (volumeDriver === null ||
    (['', 'local'].includes(volumeDriver.name) && Object.keys(volumeDriver.options).length === 0))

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
