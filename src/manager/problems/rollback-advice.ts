// Decides whether the remedy of a service's problem offers a rollback (docs/reference/monitoring.md, "Advice to roll back"). Pure.
import { type Mount, MountType, type Service, type ServiceSpec, type StackRevision, UpdateState } from '#proto'
import { printable } from '../../common/printable.js'
import { listText } from '../../common/rules/incidents.js'
import { discarding, type Remedy, type RemedyStep, remedy, step } from '../../common/rules/remedy.js'
import { isEquivalent } from '../../common/rules/spec-normal-form.js'
import {
  clusterMs,
  hasRollback,
  hasSucceeded,
  isDeploying,
  networksOf,
  ranUntilReplaced,
  specName,
  stackOf,
  stackRevisions,
} from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import { memberNames, volumeObject } from '../volume-model/index.js'
import type { ActiveProblem, Problem } from './contract.js'
import { migrationRollbackAdvice } from './data-rollback-advice.js'
import { resourceShortage, serviceOutage } from './problem-key.js'
import { projectOf } from './projects.js'

/** A change is the likely cause of a problem that begins within this time after it, in ms. */
const RECENT_CHANGE_MS = 60 * 60_000

const ROLLBACK_STATES: readonly (UpdateState | undefined)[] = [
  UpdateState.ROLLBACK_STARTED,
  UpdateState.ROLLBACK_PAUSED,
  UpdateState.ROLLBACK_COMPLETED,
]

/** The kinds of problems that only say that a service fails, and not why. */
const SYMPTOMS = ['crash_loop', 'tasks_missing', 'task_not_ready', 'update_paused', 'update_blocked', 'release_failing']

/** A present problem, with its first observation in ms of cluster time and the key of its root cause. */
export interface ObservedProblem {
  readonly problem: Problem
  readonly member: { readonly observedMs: number }
  readonly incidentKey: string
}

/**
 * Returns the remedy of a problem, with the steps of a rollback if a recent change is its likely cause and an earlier version has
 * worked.
 *
 * @param all every present problem, among which may be the cause
 */
export function remedyWithRollback(
  view: ReadView,
  observed: ObservedProblem,
  all: readonly ObservedProblem[],
): Remedy & Pick<ActiveProblem, 'advisedRevision'> {
  const { problem, member } = observed
  const own = { remedy: problem.remedy, remedySteps: problem.remedySteps }
  const failing = problem.suspectedUpdate && view.byName('service', problem.subject.name)
  const service = failing && view.byName('service', problem.suspectedUpdate.service ?? problem.subject.name)
  if (!failing || !service?.spec || isDeployUndoing(view, service)) return own
  const failure = { beganMs: member.observedMs, workedUntilMs: problem.suspectedUpdate?.workedUntilMs ?? Infinity }
  const revisions = stackRevisions(view).filter(({ stack }) => stack === stackOf(service.spec))
  const target = targetRevision(revisions, service, failure)
  const steps =
    revisions.length > 0 || projectOf(service) ? stackRollback(view, target) : serviceRollback(service, failure)
  if (
    steps.length === 0 ||
    !isOwnIncident(observed) ||
    [failing, service].some((one) => hasKnownCause(view, one, observed, all))
  )
    return own
  const [first, ...others] = problem.remedySteps ?? [{ text: problem.remedy }]
  return {
    ...remedy({ ...first!, discards: undefined }, ...others, ...steps),
    ...(target && { advisedRevision: target.number }),
  }
}

/** Whether the root cause of a problem is only a symptom of its own service. */
const isOwnIncident = ({ problem, incidentKey }: ObservedProblem): boolean =>
  SYMPTOMS.some((kind) => incidentKey === `${kind}/service/${problem.subject.name}`)

/** When a problem was first observed, and when the last version without it was replaced, in ms of cluster time. */
interface Failure {
  readonly beganMs: number
  readonly workedUntilMs: number
}

/** Whether a deploy is about to undo the service's update by itself, or has given it its version in a rollback. */
function isDeployUndoing(view: ReadView, { spec, updateStatus }: Service): boolean {
  const updatedMs = clusterMs(updateStatus?.startedAt)
  return view.list('deployment').some((deployment) => {
    const { stack, project, meta } = deployment
    if (stack !== stackOf(spec)) return false
    if (isDeploying(deployment)) return Boolean(project?.rehearsal) || hasRollback(deployment)
    return hasRollback(deployment) && clusterMs(meta?.createdAt) <= updatedMs && updatedMs <= clusterMs(meta?.updatedAt)
  })
}

/** Whether two specifications run the same version of a service. Restarts, credentials and scaling make no other version. */
function isSameVersion(a: ServiceSpec, b: ServiceSpec): boolean {
  const compared = (spec: ServiceSpec): object => ({
    ...spec.task,
    forceUpdate: 0,
    container: { ...spec.task?.container, pullOptions: null },
    networks: networksOf(spec),
  })
  return isEquivalent(compared(a), compared(b))
}

const followsChange = ({ beganMs }: Failure, changedMs: number): boolean =>
  changedMs <= beganMs && beganMs - changedMs <= RECENT_CHANGE_MS

const changedMsOf = ({ updateStatus, meta }: Service): number => clusterMs(updateStatus?.startedAt ?? meta?.createdAt)

const isRolledBack = ({ updateStatus }: Service): boolean => ROLLBACK_STATES.includes(updateStatus?.state)

const specIn = ({ services }: StackRevision, spec: ServiceSpec): ServiceSpec | undefined =>
  services.find((other) => specName(other) === specName(spec))

/** Returns the revision since which a stack has had this version of a service; undefined if its last one has another. */
export const revisionOfVersion = (revisions: readonly StackRevision[], spec: ServiceSpec): StackRevision | undefined =>
  revisions[revisions.findLastIndex((r) => !specIn(r, spec) || !isSameVersion(specIn(r, spec)!, spec)) + 1]

/** Returns the last revision that worked before the failure, if it has another version and was replaced shortly before. */
function targetRevision(
  revisions: readonly StackRevision[],
  service: Service,
  failure: Failure,
): StackRevision | undefined {
  const spec = service.spec!
  const current = revisionOfVersion(revisions, spec)
  // The revision before a rollback is the one that was rejected.
  if (current?.isRollback || isRolledBack(service)) return undefined
  const replacedMs = (revision: StackRevision): number => {
    const next = revisions[revisions.indexOf(revision) + 1]
    const nextMs = next ? clusterMs(next.meta?.createdAt) : Infinity
    return Math.min(nextMs, service.updateStatus ? changedMsOf(service) : clusterMs(service.meta?.updatedAt))
  }
  const target = revisions
    .slice(0, current && revisions.indexOf(current))
    .filter((revision) => hasSucceeded(revision) || ranUntilReplaced(revision))
    .findLast((r) => clusterMs(r.meta?.createdAt) <= failure.workedUntilMs && replacedMs(r) <= failure.beganMs)
  const earlier = target && specIn(target, spec)
  return earlier && !isSameVersion(earlier, spec) && followsChange(failure, replacedMs(target)) ? target : undefined
}

function stackRollback(view: ReadView, target: StackRevision | undefined): RemedyStep[] {
  if (!target) return []
  const { stack, number, services } = target
  const present = view.list('service').flatMap((s) => (stackOf(s.spec) === stack && !s.pendingDelete ? s.spec! : []))
  const rollback = step`or roll back: shoal stack rollback ${stack} ${number}`
  return [
    withMountChanges(rollback, { from: present, to: services }),
    migrationRollbackAdvice(view, target) ?? [],
  ].flat()
}

/** The step for a service that has no revisions; none if no earlier specification is known to have worked. */
function serviceRollback(service: Service, failure: Failure): RemedyStep[] {
  const { previousSpec, previousSpecVersion, stableSpec, unstableSpecVersions } = service
  const spec = service.spec!
  const stepTo = (target: ServiceSpec, flags: readonly string[]): RemedyStep[] => [
    withMountChanges(step`or roll back: shoal service rollback ${flags} ${specName(spec)}`, {
      from: [spec],
      to: [target],
    }),
  ]
  if (!stableSpec || !previousSpec || failure.workedUntilMs < changedMsOf(service)) return []
  // Neither this version nor the previous one has become stable.
  if (![spec, previousSpec].some((other) => isSameVersion(other, stableSpec))) return stepTo(stableSpec, ['--stable'])
  const hasWorked = !unstableSpecVersions.some(({ index }) => index === previousSpecVersion?.index)
  const isCause = !isSameVersion(previousSpec, spec) && followsChange(failure, changedMsOf(service))
  return hasWorked && isCause && !isRolledBack(service) ? stepTo(previousSpec, []) : []
}

/** Marks a rollback after which data that is written now is no longer mounted where it is. */
function withMountChanges(
  rollback: RemedyStep,
  { from, to }: Record<'from' | 'to', readonly ServiceSpec[]>,
): RemedyStep {
  const keyOf = ({ source, target, volumeSubpath }: Mount): string => JSON.stringify([source, target, volumeSubpath])
  const dataOf = (specs: readonly ServiceSpec[]): Mount[] =>
    specs.flatMap((spec) => spec.task?.container?.mounts ?? []).filter((mount) => mount.source !== '')
  const kept = new Set(dataOf(to).map(keyOf))
  const changed = dataOf(from).filter(
    (mount) =>
      !mount.readonly && (mount.type === MountType.VOLUME || mount.type === MountType.BIND) && !kept.has(keyOf(mount)),
  )
  const sources = [...new Set(changed.map(({ source }) => printable(source, 100)))]
  if (sources.length === 0) return rollback
  return discarding(`the use of the data in ${listText(sources)}: that version has other mounts`, rollback)
}

/** Whether another problem explains the failure: of the service's disk, memory or volumes, or of a service in its stack. */
function hasKnownCause(
  view: ReadView,
  { id, spec }: Service,
  { member }: ObservedProblem,
  all: readonly ObservedProblem[],
): boolean {
  const [name, stack] = [specName(spec), stackOf(spec)]
  const isMounted = (volumeName: string): boolean => {
    const volume = volumeObject(view, volumeName)
    const names = volume ? memberNames(view, volume) : [volumeName]
    return spec?.task?.container?.mounts.some(({ source }) => names.includes(source)) ?? false
  }
  return all.some(({ problem: { kind, subject, aliases, isCritical }, member: { observedMs } }) => {
    if (aliases?.includes(resourceShortage(name))) return true
    if (kind === 'disk_unwritable') return view.tasksOfNode(subject.id ?? '').some((task) => task.serviceId === id)
    if (kind === 'volume_mount_failed' || (kind === 'volume_nearly_full' && isCritical)) return isMounted(subject.name)
    const isEarlierOutage = observedMs < member.observedMs && aliases?.includes(serviceOutage(subject.name))
    return (
      isEarlierOutage && stack && subject.name !== name && stackOf(view.byName('service', subject.name)?.spec) === stack
    )
  })
}
