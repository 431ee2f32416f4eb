// What services count against a quota: the most that their specifications let them use (docs/reference/quotas.md).
import { CopyState, type Mount, type ServiceSpec } from '#proto'
import { isKind, STACK_LABEL } from '../../common/index.js'
import type { QuotaResource } from '../../common/quota.js'
import { isStackPattern, matchesStack } from '../../common/stack-pattern.js'
import { SIZE_LABEL, volumeSizeBytes } from '../../common/volume-size.js'
import { requestedTasks, stackOf } from '../objects/index.js'
import { StackScope } from '../stack-policy/index.js'
import type { ReadView } from '../store/index.js'
import type { VolumeUse } from '../volumes/contract.js'
import { isLocalVolume, sampleTask, wantedHomeUses } from '../volumes/uses.js'
import { allowedNodes, isInStacks } from './nodes.js'

/** The volumes of later slots are counted together, without expanding their names. */
const NAMED_SLOTS_MAX = 1000

export interface Usage {
  readonly amount: number
  /** What has no limit of its own, as a message with the remedy, and how many tasks or copies it has. */
  readonly unlimited: ReadonlyMap<string, number>
}

export const nameOf = (spec: ServiceSpec | null): string => spec?.annotations?.name ?? ''

export const storedSpecs = (view: ReadView): ServiceSpec[] =>
  view.list('service').flatMap(({ spec, pendingDelete }) => (spec && !pendingDelete ? spec : []))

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
      nameOf(spec),
      key === 'replicas' ? tasks : tasks * Math.max(Number(limits?.[key] ?? 0), Number(reservations?.[key] ?? 0)),
    )
    if (key !== 'replicas' && !limits?.[key])
      raise(
        unlimited,
        `service ${nameOf(spec)} has no limit: set deploy.resources.limits.${name}, or ${key === 'nanoCpus' ? '--limit-cpu' : '--limit-memory'}`,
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
  const amounts = existingVolumes(view, stacks)
  const volumes = specs.flatMap((spec) =>
    (spec.task?.container?.mounts ?? []).filter(isLocalVolume).flatMap((mount) => volumesOf(view, spec, mount)),
  )
  for (const { name, bytes, copies } of volumes) raise(amounts, name, bytes * copies)
  const unlimited = new Map<string, number>()
  for (const { name, bytes, copies, hasLabel } of volumes)
    if (bytes === 0 && (hasLabel || !amounts.has(name)))
      raise(unlimited, `volume ${name} has no size: use a named volume with the label ${SIZE_LABEL}`, copies)
  return { amount: sum(amounts), unlimited }
}

/** The sizes of the volumes that nodes have, by name. They outlive their services. */
function existingVolumes(view: ReadView, stacks: string): Map<string, number> {
  const scope = new StackScope(view, stacks)
  const isOwn = (name: string): boolean =>
    isStackPattern(stacks) ? name.includes('_') && matchesStack(stacks, name) : scope.checkName(name).length === 0
  const sizes = new Map<string, number>()
  for (const node of view.list('node'))
    for (const { name, state, labels } of node.description?.volumes ?? [])
      if (state === CopyState.COPY_ACTIVE && sizeOf(labels) > 0 && isOwn(name))
        sizes.set(name, (sizes.get(name) ?? 0) + sizeOf(labels))
  // A volume may have grown since its copy was created.
  for (const { name, labels } of view.list('volume').flatMap(({ spec }) => spec?.annotations ?? []))
    if (isOwn(name)) raise(sizes, name, sizeOf(labels))
  return sizes
}

interface MountedVolume {
  readonly name: string
  readonly bytes: number
  readonly hasLabel: boolean
  readonly copies: number
}

/** The stack's own volumes that a mount stands for. */
function volumesOf(view: ReadView, spec: ServiceSpec, mount: Mount): MountedVolume[] {
  const alone = { ...spec, task: { ...spec.task!, container: { ...spec.task!.container!, mounts: [mount] } } }
  const useIn = (slot: number): VolumeUse | undefined =>
    wantedHomeUses(view, sampleTask({ id: nameOf(spec), spec: alone }, slot))[0]
  const use = useIn(1)
  const labels = use?.labels ?? mount.volumeLabels
  const size = { bytes: sizeOf(labels), hasLabel: SIZE_LABEL in labels }
  const tasks = requestedTasks(spec) || tasksOf(view, spec)
  const unnamed = `at ${mount.target} of service ${nameOf(spec)}`
  if (!use) return [{ ...size, name: unnamed, copies: tasks }]
  if (!use.name.startsWith(`${stackOf(spec)}_`) && labels[STACK_LABEL] !== stackOf(spec)) return []
  // A volume with a size has a home, and so one copy.
  if (!use.isPerSlot) return [{ ...size, name: use.name, copies: 1 }]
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
