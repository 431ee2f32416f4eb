// What a change of a service does to its earlier specifications, and to an update that has not finished.

import { type Service, type ServiceSpec, type Timestamp, UpdateFailureAction, UpdateState, UpdateStatus } from '#proto'
import { usesReadiness } from '../../common/rules/readiness.js'
import { isEquivalent } from '../../common/rules/spec-normal-form.js'
import {
  equal,
  hasStableSpec,
  isPaused,
  isUpdating,
  usesGateway,
  withMinAvailableOf,
  withStableSpec,
} from '../objects/index.js'

/** Gives `next`, which has a new specification, its update status and the targets of rollbacks. */
export function withHistory(old: Service, next: Service, now: Timestamp): Service {
  const spec = next.spec!
  const changesMode = !equal(old.spec!.mode, spec.mode)
  // A new minimum counts as scaling: it is how operators let a blocked update continue.
  const changesMinimum = withMinAvailableOf(spec, old.spec!) !== old.spec
  const withScale = (earlier: ServiceSpec): ServiceSpec => ({
    ...(changesMinimum ? withMinAvailableOf(spec, earlier) : earlier),
    ...(changesMode && { mode: spec.mode }),
  })
  const isScaling = (changesMode || changesMinimum) && isEquivalent(withScale(old.spec!), spec)
  // Scaling is not part of an update, so a rollback of that update does not undo it.
  const scaled = (earlier: ServiceSpec | null): ServiceSpec | null =>
    earlier && isScaling ? withScale(earlier) : earlier
  const updated = {
    ...next,
    stableSpec: scaled(hasStableSpec(old) ? old.spec : old.stableSpec),
    ...(keepsPreviousSpec(old, spec, isScaling) ? { previousSpec: scaled(old.previousSpec) } : asPreviousSpec(old)),
    updateStatus: old.halt?.all || !hasSameTasks(old.spec!, spec) ? null : continuedStatus(old, isScaling, now),
  }
  const replacesNoTask =
    hasSameTasks(old.spec!, spec) &&
    isEquivalent(old.spec!.endpoint, spec.endpoint) &&
    usesGateway(old) === usesGateway(next)
  return hasStableSpec(old) && replacesNoTask ? withStableSpec(updated) : updated
}

/** The fields that make the present specification the previous one. */
export function asPreviousSpec(
  service: Service,
): Pick<Service, 'previousSpec' | 'previousSpecVersion' | 'unstableSpecVersions'> {
  const { spec, specVersion, stableSpec, previousSpecVersion } = service
  const unstableSpecVersions = service.unstableSpecVersions.filter(({ index }) => index === previousSpecVersion?.index)
  if (specVersion && stableSpec && !hasStableSpec(service)) unstableSpecVersions.push(specVersion)
  return { previousSpec: spec, previousSpecVersion: specVersion, unstableSpecVersions }
}

/** Scaling and a retry belong to the unfinished update. An automatic rollback needs its target where none is stable. */
function keepsPreviousSpec(
  { spec: present, previousSpec, updateStatus }: Service,
  spec: ServiceSpec,
  isScaling: boolean,
): boolean {
  const state = updateStatus?.state
  if (state === UpdateState.ROLLBACK_STARTED) return isScaling
  if (previousSpec === null || (state !== UpdateState.UPDATE_UPDATING && state !== UpdateState.UPDATE_PAUSED))
    return false
  if (isScaling || spec.update?.failureAction === UpdateFailureAction.FAILURE_ROLLBACK) return true
  const unforced = { ...spec, task: { ...spec.task!, forceUpdate: present!.task!.forceUpdate } }
  return state === UpdateState.UPDATE_PAUSED && isEquivalent(present, unforced)
}

/** The status after a change that replaces no task. Without one, slots that have failed or are not stable would count as updated. */
function continuedStatus(service: Service, isScaling: boolean, now: Timestamp): UpdateStatus | null {
  const status = service.updateStatus
  const state = UpdateState.UPDATE_UPDATING
  if (isPaused(service) || status?.isRetry)
    return UpdateStatus.create({ state, startedAt: now, message: 'update in progress', isRetry: true })
  return status?.state === state || (isUpdating(service) && isScaling) ? status : null
}

const hasSameTasks = (a: ServiceSpec, b: ServiceSpec): boolean =>
  isEquivalent(taskWithoutAuth(a), taskWithoutAuth(b)) && usesReadiness(a.annotations) === usesReadiness(b.annotations)

const taskWithoutAuth = ({ task }: ServiceSpec): ServiceSpec['task'] =>
  task?.container ? { ...task, container: { ...task.container, pullOptions: null } } : task
