// Chooses the tasks of a project whose health check decides nothing until it passes (docs/reference/projects.md,
// "Health checks"). A queue worker often inherits the check of its web server, which it can never pass. Pure.
import type { Service } from '#proto'
import { type Steps, someInSteps } from '../../common/index.js'
import { hasPassedHealthCheck } from '../../common/rules/health-checks.js'
import { isOfProject } from '../../common/rules/listening.js'
import { usesReadiness } from '../../common/rules/readiness.js'
import { nameInCopy } from '../../common/rules/sealed-copy.js'
import { isDeploying, isJob, isWanted, specName, stackOf } from '../objects/index.js'
import { isReachable } from '../project-policy/index.js'
import type { PlanView, ServiceDraft } from './service-draft.js'

/** Whether a new task of the service is ready before its health check has passed. */
export function hasAdvisoryHealthCheck(view: PlanView, service: Service): boolean {
  if (!mayBeAdvisory(service) || isAwaited(view, service)) return false
  return ![service, ...sourceOf(view, service)].some(
    ({ id, hasBeenHealthy }) => hasBeenHealthy || view.tasksOfService(id).some(hasPassedHealthCheck),
  )
}

/** Records in the service that its health check has passed, before the last task that shows this is removed. */
export function* recordHealthyTasks(draft: ServiceDraft): Steps {
  const { service } = draft
  if (service.hasBeenHealthy || !mayBeAdvisory(service)) return
  if (yield* someInSteps(draft.tasks(), (task) => isWanted(task) && hasPassedHealthCheck(task))) return
  if (yield* someInSteps(draft.tasks(), hasPassedHealthCheck))
    draft.changeService((stored) => ({ ...stored, hasBeenHealthy: true }))
}

/** Whether the service's own specification leaves its health check without a purpose. */
function mayBeAdvisory(service: Service): boolean {
  const { spec } = service
  if (!spec || !isOfProject(spec.task) || isJob(service) || !usesReadiness(spec.annotations)) return false
  // A restore command runs when the task is healthy.
  const loadsDumps = spec.task!.container!.mounts.some((mount) => 'shoal.backup.restore-command' in mount.volumeLabels)
  return !isReachable({ spec }) && !loadsDumps
}

/** Whether another service requires it to be healthy. The record gets the manifest of a deploy only when that ends. */
function isAwaited(view: PlanView, { spec }: Service): boolean {
  const stack = stackOf(spec)
  const deployment = view.list('deployment').find((d) => d.stack === stack && isDeploying(d))
  return [view.get('projectRecord', stack)?.manifest, deployment?.project?.manifest]
    .flatMap((manifest) => manifest?.services ?? [])
    .flatMap(({ dependsOn }) => dependsOn)
    .some((d) => d.service === specName(spec) && d.condition === 'service_healthy' && !d.isOptional)
}

/** Returns the service that this one is a copy of, if any. */
function sourceOf(view: PlanView, { spec }: Service): Service[] {
  const stack = stackOf(spec)
  const source = view.get('projectRecord', stack)?.copy?.source
  if (!source) return []
  return view
    .list('service')
    .filter((s) => stackOf(s.spec) === source && nameInCopy(specName(s.spec), { source, stack }) === specName(spec))
}
