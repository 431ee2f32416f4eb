import { incrementUint64 } from '../../common/int64.js'
import type { Labels } from '../../common/rules/labels.js'
import { restartingLabels } from '../../common/rules/live-labels.js'
import { isEquivalent } from '../../common/rules/spec-normal-form.js'
import type { ExistingNetwork } from '../drift.js'
import type { Project } from '../project.js'
import { type FindFile, networkName, networksOf, serviceSpec } from './spec.js'
import { differences } from './spec-diff.js'
import { stateOf } from './state.js'
import { deployedSpec, isJob, isOneOffService, modeName, type Service, type ServiceSpec, type Task } from './types.js'

/** What the swarm has already. `services` are those of the stack, `networks` all that exist. */
export interface Existing {
  readonly services: readonly Service[]
  readonly networks: readonly ExistingNetwork[]
  /** Only the tasks of each service's newest specification. Not needed for services that have a `Condition`. */
  readonly tasks: readonly Task[]
}

/** What a deploy does with one service. */
export interface ServiceStep {
  readonly service: string
  readonly do: 'create' | 'update' | 'replace' | 'keep'
  readonly spec: ServiceSpec
  readonly old: Service | null
  /** The differences, as lines for people. */
  readonly changes: readonly string[]
}

/** What a deploy does with a stack. */
export interface StackPlan {
  /** The keys of the networks that must be created. */
  readonly networks: readonly string[]
  readonly services: readonly ServiceStep[]
  /** Services of the stack that the files no longer have, not even in a profile that is not active. */
  readonly orphans: readonly Service[]
}

/**
 * Plans a deploy. It changes nothing, so that the plan can be shown first. `pin` puts the digest of the image into a
 * specification.
 */
export function planStack(p: Project, existing: Existing, find: FindFile, pin: Pin = (spec) => spec): StackPlan {
  const names = new Map(existing.networks.map((n) => [n.Id, n.Name]))
  const services = Object.keys(p.services).map((service): ServiceStep => {
    const wanted = serviceSpec(p, service, find)
    const old = existing.services.find((s) => s.Spec.Name === wanted.Name) ?? null
    const spec = withStoredNotation(pin(wanted, old, service), old)
    if (!old) return { service, do: 'create', spec, old, changes: [] }
    const modes = [modeName(old.Spec.Mode), modeName(spec.Mode)]
    // The mode of a service cannot be changed, so the service is replaced.
    if (modes[0] !== modes[1]) return { service, do: 'replace', spec, old, changes: [`Mode ${modes.join(' -> ')}`] }
    const force = old.Spec.TaskTemplate.ForceUpdate ?? 0
    // A forced update would run a scheduled job at once. Its next run uses the new image anyway.
    const isRebuilt = !old.Spec.Schedule && (spec.TaskTemplate.ForceUpdate ?? 0) > 0
    const kept = { ...spec, TaskTemplate: { ...spec.TaskTemplate, ForceUpdate: force } }
    const changes = differences(deployedSpec(old), spec, names)
    if (isRebuilt) changes.push('Image rebuilt')
    const failure = failureOf(old, existing.tasks)
    // A service that has failed is tried again, also if the changes alone would not replace its tasks.
    const keepsTasks = differences({ ...spec, TaskTemplate: old.Spec.TaskTemplate }, spec, names).length === 0
    const isRetried = failure !== null && keepsTasks && !isRebuilt
    if (isRetried) changes.push(`failed before: ${failure}`)
    if (changes.length > 0)
      return { service, do: 'update', spec: isRebuilt || isRetried ? forceUpdate(kept) : kept, old, changes }
    return { service, do: 'keep', spec: kept, old, changes }
  })
  const used = [...new Set(Object.values(p.services).flatMap(networksOf))].sort()
  const declared = new Set(Object.keys({ ...p.services, ...p.disabled }).map((name) => `${p.name}_${name}`))
  return {
    networks: used.filter(
      (key) => !p.networks[key]?.external && !existing.networks.some((n) => n.Name === networkName(p, key)),
    ),
    services: withComposeRestarts(p, services, names),
    orphans: existing.services.filter((s) => !declared.has(s.Spec.Name) && !isOneOffService(s.Spec)),
  }
}

/**
 * Adds the restarts of `compose up`, for the services of `shoal deploy`: of a server that has exited, and of a service whose
 * dependency with `restart: true` gets new tasks.
 */
function withComposeRestarts(
  p: Project,
  steps: readonly ServiceStep[],
  networks: ReadonlyMap<string, string>,
): ServiceStep[] {
  const byService = new Map(steps.map((step) => [step.service, step]))
  const getsNewTasks = ({ do: action, spec, old }: ServiceStep): boolean =>
    action === 'update'
      ? spec.TaskTemplate.ForceUpdate !== (old!.Spec.TaskTemplate.ForceUpdate ?? 0) ||
        differences(
          withoutLiveLabels({ ...spec, TaskTemplate: old!.Spec.TaskTemplate }),
          withoutLiveLabels(spec),
          networks,
        ).length > 0
      : action !== 'keep'
  return steps.map((step): ServiceStep => {
    const { composeOptions, depends_on: dependencies = {} } = p.services[step.service]!
    if (!composeOptions || isJob(step.spec.Mode) || getsNewTasks(step)) return step
    const reasons = Object.entries(dependencies)
      .filter(([name, { restart }]) => restart && byService.has(name) && getsNewTasks(byService.get(name)!))
      .map(([name]) => `restart after ${name}`)
    if (step.old?.Condition?.Reason === 'completed' && !composeOptions.MayComplete) reasons.push('it has exited')
    if (reasons.length === 0) return step
    return { ...step, do: 'update', spec: forceUpdate(step.spec), changes: [...step.changes, ...reasons] }
  })
}

/** Returns a project's specification without the labels of mounts whose change replaces no task. */
function withoutLiveLabels(spec: ServiceSpec): ServiceSpec {
  const copy = structuredClone(spec)
  const mounts = (copy.TaskTemplate.ContainerSpec?.Mounts ?? []) as { VolumeOptions?: { Labels?: Labels } }[]
  for (const { VolumeOptions: options } of mounts)
    if (options?.Labels) options.Labels = restartingLabels(options.Labels, { isOfProject: true })
  return copy
}

/** Null unless the service has failed. The managers decide that, except those that serve no conditions. */
function failureOf(service: Service, tasks: readonly Task[]): string | null {
  const { Condition } = service
  if (Condition) return Condition.State === 'failed' ? Condition.Message : null
  const { is, why } = stateOf(
    service,
    tasks.filter((t) => t.ServiceID === service.ID),
    false,
  )
  return is === 'failed' ? why : null
}

/** A warning for each service that `--prune` keeps although its profile is not active. */
export const inactiveProfileWarnings = (p: Project, existing: Existing): string[] =>
  Object.keys(p.disabled)
    .map((name) => `${p.name}_${name}`)
    .filter((name) => existing.services.some((s) => s.Spec.Name === name))
    .map((name) => `--prune keeps ${name}, which is in an inactive profile: remove it with "shoal service rm ${name}"`)

/** Puts the digest of an image into the specification of a service. `old` is the present service, if there is one. */
export type Pin = (spec: ServiceSpec, old: Service | null, service: string) => ServiceSpec

/** Keeps an unchanged container as it is stored: dockerd and earlier versions replace tasks for another notation. */
function withStoredNotation(spec: ServiceSpec, old: Service | null): ServiceSpec {
  const ContainerSpec = old?.Spec.TaskTemplate.ContainerSpec
  if (!ContainerSpec || !isEquivalent(ContainerSpec, spec.TaskTemplate.ContainerSpec)) return spec
  return { ...spec, TaskTemplate: { ...spec.TaskTemplate, ContainerSpec } }
}

const forceUpdate = (spec: ServiceSpec): ServiceSpec => ({
  ...spec,
  TaskTemplate: { ...spec.TaskTemplate, ForceUpdate: incrementUint64(spec.TaskTemplate.ForceUpdate ?? 0) },
})

/** A step as a line for people. */
export const serviceText = (s: ServiceStep): string =>
  `Service ${s.spec.Name}  ${{ create: 'Create', update: 'Update', replace: 'Replace', keep: 'Keep' }[s.do]}${s.changes.length > 0 ? `: ${s.changes.join(', ')}` : ''}`
