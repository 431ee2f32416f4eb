import { stringifyJson } from '../../common/exact-json.js'
import type { ServiceStep } from './plan.js'
import { differences } from './spec-diff.js'
import { deployedSpec, modeName, runsOnce, type Service, type ServiceSpec } from './types.js'

/** What a rollback does with a stack. */
export interface RollbackPlan {
  readonly services: readonly ServiceStep[]
  /** Services that the revision does not have. */
  readonly orphans: readonly Service[]
  /** Jobs that run once, and differ from the revision. They are left as they are, since a change would run them again. */
  readonly skipped: readonly string[]
}

/** The differences between two specifications as the API returns them. */
export function specChanges(before: ServiceSpec, after: ServiceSpec): string[] {
  const isSameSchedule = stringifyJson(before.Schedule) === stringifyJson(after.Schedule)
  return [...differences(before, after), ...(isSameSchedule ? [] : ['Schedule'])]
}

/** Plans the return from the `existing` services to the specifications of a revision. */
export function planRollback(existing: readonly Service[], revision: readonly ServiceSpec[]): RollbackPlan {
  const steps = revision.map((spec) => stepTo(spec, existing.find((s) => s.Spec.Name === spec.Name) ?? null))
  return {
    services: steps.filter((s) => !runsOnce(s.spec) && s.do !== 'keep'),
    orphans: existing.filter((s) => !revision.some((spec) => spec.Name === s.Spec.Name)),
    skipped: steps.filter((s) => runsOnce(s.spec) && s.do !== 'keep').map((s) => s.service),
  }
}

function stepTo(spec: ServiceSpec, old: Service | null): ServiceStep {
  const service = spec.Name
  if (!old) return { service, do: 'create', spec, old, changes: [] }
  const modes = [modeName(old.Spec.Mode), modeName(spec.Mode)]
  if (modes[0] !== modes[1]) return { service, do: 'replace', spec, old, changes: [`Mode ${modes.join(' -> ')}`] }
  const changes = specChanges(deployedSpec(old), spec)
  // Another counter would replace all tasks, whatever the changes are.
  const TaskTemplate = { ...spec.TaskTemplate, ForceUpdate: old.Spec.TaskTemplate.ForceUpdate ?? 0 }
  return { service, do: changes.length > 0 ? 'update' : 'keep', spec: { ...spec, TaskTemplate }, old, changes }
}
