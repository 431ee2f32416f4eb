// Computes what services count against a quota: the most that their specifications let them use, and the volumes that
// nodes report (docs/reference/quotas.md).
import { CopyState, type Mount, type ServiceSpec, type VolumeCopy } from '#proto'
import { isKind, STACK_LABEL } from '../../common/index.js'
import { conversionStep } from '../../common/rules/conversion-remedy.js'
import { isOfProject } from '../../common/rules/listening.js'
import { DATA_GROUP } from '../../common/rules/project-labels.js'
import type { QuotaResource } from '../../common/rules/quota.js'
import { isStackPattern, matchesStack } from '../../common/rules/stack-pattern.js'
import { GROUP_LABEL } from '../../common/rules/volume-group.js'
import { SIZE_LABEL, volumeSizeBytes } from '../../common/rules/volume-size.js'
import {
  hostnameOf,
  isTerminal,
  isWanted,
  oneOffQuotaSpec,
  oneOffTasks,
  requestedTasks,
  specName,
  stackOf,
} from '../objects/index.js'
import { VolumeOwners } from '../stack-policy/index.js'
import type { ReadView } from '../store/index.js'
import type { VolumeUse } from '../volume-model/index.js'
import { findVolume, isLocalVolume, sampleTask, wantedHomeUses } from '../volume-model/index.js'
import { allowedNodes, isInStacks } from './nodes.js'

/**
 * The number of slots whose volumes are counted by name. The volumes of later slots are counted together, without
 * expanding their names.
 */
const NAMED_SLOTS_MAX = 1000
const PROTECT_REMEDY = "give the project's data one with `shoal protect --size SIZE`, and deploy again"

export interface Usage {
  readonly amount: number
  /** The part of a volume quota's `amount` that retired copies take. */
  readonly retiredBytes?: number
  /** The volumes that count against a volume quota, and that no service mounts. */
  readonly unusedVolumes?: readonly string[]
  /** What has no limit of its own, as a message with the remedy, and how many tasks or copies it has. */
  readonly unlimited: ReadonlyMap<string, number>
  /** The messages of `unlimited` about data that `shoal deploy` converts to the size of its label. */
  readonly convertible?: readonly string[]
}

/** The specifications of all services, and one for each one-off task that has not ended. */
export const storedSpecs = (view: ReadView): ServiceSpec[] => [
  ...view.list('service').flatMap(({ spec, pendingDelete }) => (spec && !pendingDelete ? spec : [])),
  ...oneOffTasks(view)
    .filter((task) => isWanted(task) && !isTerminal(task))
    .map(oneOffQuotaSpec),
]

/** The usage of a stack, or of all stacks of a pattern. Of several specifications of one service, the largest counts. */
export function usageOf(
  view: ReadView,
  stacks: string,
  all: readonly ServiceSpec[],
  { key, name }: QuotaResource,
): Usage {
  const specs = all.filter((spec) => isInStacks(stacks, spec))
  if (key === 'volumeBytes') return volumeUsage(view, stacks, specs)
  const amounts = new Map<string, number>()
  const unlimited = new Map<string, number>()
  for (const spec of specs) {
    const tasks = tasksOf(view, spec)
    const { limits, reservations } = spec.task?.resources ?? {}
    raise(
      amounts,
      specName(spec),
      key === 'replicas' ? tasks : tasks * Math.max(Number(limits?.[key] ?? 0), Number(reservations?.[key] ?? 0)),
    )
    if (key !== 'replicas' && !limits?.[key])
      raise(
        unlimited,
        `service ${specName(spec)} has no limit: set deploy.resources.limits.${name}, or ${key === 'nanoCpus' ? '--limit-cpu' : '--limit-memory'}`,
        tasks,
      )
  }
  return { amount: sum(amounts), unlimited }
}

/** The most tasks that run at a time, apart from updates. */
function tasksOf(view: ReadView, spec: ServiceSpec): number {
  const { global, globalJob, replicatedJob: job } = spec.mode ?? {}
  if (global || globalJob) return allowedNodes(view, spec).length
  return job ? Math.min(job.maxConcurrent || Number.POSITIVE_INFINITY, job.totalCompletions) : requestedTasks(spec)
}

function volumeUsage(view: ReadView, stacks: string, specs: readonly ServiceSpec[]): Usage {
  const owners = new VolumeOwners(view)
  const { sizes: amounts, retiredBytes } = existingVolumes(view, owners, stacks)
  const volumes = specs.flatMap((spec) =>
    (spec.task?.container?.mounts ?? []).filter(isLocalVolume).flatMap((mount) => volumesOf(view, owners, spec, mount)),
  )
  mergeJoiningVolumes(amounts, volumes)
  for (const { name, bytes, copies } of volumes) raise(amounts, name, bytes * copies)
  const unlimited = new Map<string, number>()
  const convertible: string[] = []
  for (const { name, member = name, bytes, copies, hasLabel, hasTasks, home, isProjectData } of volumes) {
    // A label does not limit existing data until that is converted, which needs a service with the label.
    const directory = owners.index
      .dataCopies(member)
      .find(({ node, copy }) => limitOf(copy) === 0 && [node.id, ''].includes(home))
    if (directory && (hasTasks || bytes === 0)) {
      const remedy = isProjectData
        ? PROTECT_REMEDY
        : `deploy its service with the label ${SIZE_LABEL} and 0 replicas, then ${conversionStep(member, hostnameOf(directory.node)).text}`
      const text = `volume ${member} has no size: ${remedy}`
      raise(unlimited, text, copies)
      if (isProjectData && bytes > 0) convertible.push(text)
    } else if (bytes === 0 && (hasLabel || !amounts.has(name)))
      raise(
        unlimited,
        `volume ${name} has no size: ${isProjectData ? PROTECT_REMEDY : `use a named volume with the label ${SIZE_LABEL}`}`,
        copies,
      )
  }
  const mounted = new Set(volumes.flatMap(({ name, member = name }) => [name, member]))
  const unusedVolumes = [...amounts.keys()].filter(
    (name) => !mounted.has(name) && owners.index.services(name).length === 0,
  )
  return { amount: sum(amounts) + retiredBytes, retiredBytes, unusedVolumes, unlimited, convertible }
}

/** Counts the volumes that are to form a group under its name, since the conversion replaces them. A new member would create the group beside them. */
function mergeJoiningVolumes(sizes: Map<string, number>, volumes: readonly MountedVolume[]): void {
  const newGroups = new Map<string, Set<string>>()
  for (const { name, member } of volumes)
    if (member && !sizes.has(name)) newGroups.getOrInsertComputed(name, () => new Set<string>()).add(member)
  for (const [group, members] of newGroups) {
    if (![...members].every((member) => sizes.has(member))) continue
    for (const member of members) {
      sizes.set(group, (sizes.get(group) ?? 0) + sizes.get(member)!)
      sizes.delete(member)
    }
  }
}

/** The sizes of the volumes that nodes have, by name, and the space of their retired copies. Both outlive the services. */
function existingVolumes(
  view: ReadView,
  owners: VolumeOwners,
  stacks: string,
): { readonly sizes: Map<string, number>; readonly retiredBytes: number } {
  const isOwn = (name: string): boolean => {
    if (!isStackPattern(stacks)) return owners.belongsTo(name, stacks)
    const owner = owners.ownerOf(name)
    return owner === null ? name.includes('_') && matchesStack(stacks, name) : matchesStack(stacks, owner)
  }
  const sizes = new Map<string, number>()
  // Retired copies are counted by id, since a host that has joined again is listed twice.
  const retired = new Map<string, number>()
  for (const [name, copies] of owners.index.allCopies)
    for (const { copy } of isOwn(name) ? copies : []) {
      if (copy.state === CopyState.COPY_RETIRED) raise(retired, copy.id, copy.allocatedBytes ?? sizeOf(copy.labels))
      else if (copy.state === CopyState.COPY_ACTIVE)
        raise(sizes, name, (sizes.get(name) ?? 0) + (limitOf(copy) || (copy.allocatedBytes ?? 0)))
    }
  // A volume may be about to grow.
  for (const { name, labels } of view.list('volume').flatMap(({ spec }) => spec?.annotations ?? []))
    if (isOwn(name)) raise(sizes, name, sizeOf(labels))
  return { sizes, retiredBytes: sum(retired) }
}

/** The size of an active copy's file system; 0 for a directory. One that never had a home still has the labels of its creation. */
function limitOf({ id, size, labels }: VolumeCopy): number {
  return size?.sizeBytes || (size || id === '' ? sizeOf(labels) : 0)
}

interface MountedVolume {
  readonly name: string
  /** The mounted volume, if `name` is that of its group. */
  readonly member?: string | undefined
  /** The only node on which the service mounts it; "" if that may be any. */
  readonly home: string
  readonly hasTasks: boolean
  readonly bytes: number
  readonly hasLabel: boolean
  readonly isProjectData: boolean
  readonly copies: number
}

/** The stack's own volumes that a mount stands for. */
function volumesOf(view: ReadView, owners: VolumeOwners, spec: ServiceSpec, mount: Mount): MountedVolume[] {
  const alone = { ...spec, task: { ...spec.task!, container: { ...spec.task!.container!, mounts: [mount] } } }
  const useIn = (slot: number): VolumeUse | undefined =>
    wantedHomeUses(view, sampleTask({ id: specName(spec), spec: alone }, slot))[0]
  const use = useIn(1)
  const labels = use?.labels ?? mount.volumeLabels
  const tasks = requestedTasks(spec) || tasksOf(view, spec)
  const isProjectData = isOfProject(spec.task) && mount.volumeLabels[GROUP_LABEL] === DATA_GROUP
  const size = { bytes: sizeOf(labels), hasLabel: SIZE_LABEL in labels, hasTasks: tasks > 0, home: '', isProjectData }
  const unnamed = `at ${mount.target} of service ${specName(spec)}`
  if (!use) return [{ ...size, name: unnamed, copies: tasks }]
  const stack = stackOf(spec)
  const owner = owners.ownerOf(use.name)
  const isOwn = owner === null ? use.name.startsWith(`${stack}_`) : owner === stack
  if (!isOwn && labels[STACK_LABEL] !== stack) return []
  // A volume with a size has a home, and so one copy.
  if (!use.isPerSlot) {
    const [member] = use.members ?? []
    const isGlobal = spec.mode?.global || spec.mode?.globalJob
    const home = isGlobal ? '' : (findVolume(view, member ?? use.name)?.home ?? '')
    return [{ ...size, name: use.name, member, home, copies: 1 }]
  }
  const named = Array.from({ length: Math.min(tasks, NAMED_SLOTS_MAX) }, (_, i) => ({
    ...size,
    name: useIn(i + 1)?.name ?? unnamed,
    copies: 1,
  }))
  return [...named, { ...size, name: unnamed, copies: tasks - named.length }]
}

/** An invalid size, which an older version may have stored, limits nothing. */
function sizeOf(labels: Readonly<Record<string, string>>): number {
  try {
    return volumeSizeBytes(labels)
  } catch (e) {
    if (isKind(e, 'invalid')) return 0
    throw e
  }
}

function raise(values: Map<string, number>, key: string, value: number): void {
  if (value > (values.get(key) ?? 0)) values.set(key, value)
}

const sum = (values: ReadonlyMap<string, number>): number => [...values.values()].reduce((a, b) => a + b, 0)
