import {
  type Mount,
  MountType,
  ReleaseState,
  type Service,
  type ServiceRelease,
  type ServiceSpec,
  type StackRevision,
} from '#proto'
import { printable } from '../../common/printable.js'
import { discarding, type RemedyStep, remedy, step } from '../../common/rules/remedy.js'
import { isEquivalent } from '../../common/rules/spec-normal-form.js'
import {
  clusterMs,
  desiredReplicas,
  hasSucceeded,
  ranUntilReplaced,
  specName,
  stackOf,
  stackRevisions,
} from '../objects/index.js'
import type { Problem, ProblemRule } from '../problems/contract.js'
import type { ReadView } from '../store/index.js'
import { errorLimitOf, errorsText, limitText } from './error-limit.js'
import { dataRollbackAdvice } from './rollback-advice.js'
import { rateOf, totalOf } from './statistics.js'

/** How many mounts a remedy names. */
const NAMES_MAX = 5

/** Services whose release fails too many requests. */
export const releaseProblems: ProblemRule = (view) =>
  view.list('serviceRelease').flatMap((release) => {
    const service = release.state === ReleaseState.RELEASE_FAILING ? view.get('service', release.id) : null
    return service && isInUse(release, service) ? problemOf(view, release, service) : []
  })

/** Whether the service still has this release, and is meant to run. */
function isInUse(release: ServiceRelease, service: Service): boolean {
  if (service.pendingDelete || service.halt?.all) return false
  if (service.spec?.mode?.replicated && desiredReplicas(service) === 0) return false
  return clusterMs(service.updateStatus?.startedAt ?? release.startedAt) === clusterMs(release.startedAt)
}

/** Whether two specifications have the same tasks, apart from restarts and credentials. */
function hasSameTasks(a: ServiceSpec, b: ServiceSpec): boolean {
  const compared = ({ task }: ServiceSpec): object => ({
    ...task,
    forceUpdate: 0,
    container: { ...task?.container, pullOptions: null },
  })
  return isEquivalent(compared(a), compared(b))
}

function problemOf(view: ReadView, release: ServiceRelease, service: Service): Problem {
  const name = specName(service.spec)
  const { current, target } = revisionsOf(view, release, service.spec!)
  const domains = view
    .list('domain')
    .filter(({ routes }) => routes.some((route) => (route.access ?? route).serviceId === service.id))
  const where = domains[0] ? ` for domain ${domains[0].id}${domains.length > 1 ? ' and others' : ''}` : ''
  const since = current ? `revision ${current.number} of stack ${current.stack}` : 'its current version'
  const rate = rateOf(release.responses!)
  const isAboveLimit = rate > (errorLimitOf(service.spec) ?? 1)
  const isAboveBaseline = rate > rateOf(release.baseline!)
  // An older leader may have stored the counts of a recovery that has begun.
  const counts = isAboveLimit || isAboveBaseline ? errorsText(release.responses!) : 'too many requests'
  const limit = isAboveLimit ? `, above ${limitText(service.spec)}` : ''
  const before =
    isAboveBaseline && totalOf(release.baseline!) > 0
      ? `; earlier versions failed ${errorsText(release.baseline!)}`
      : ''
  const rollback = rollbackStep(view, release, service, target)
  return {
    kind: 'release_failing',
    subject: { type: 'service', name },
    cause: `has failed ${counts}${where} with ${since}${limit}${before}`,
    ...remedy(
      step`see shoal service logs ${name}`,
      'then correct the service or what it depends on',
      rollback,
      dataRollbackAdvice(view, target),
    ),
  }
}

/** Finds the stack's revision that has introduced the service's tasks, and the last one before the errors. */
function revisionsOf(
  view: ReadView,
  release: ServiceRelease,
  spec: ServiceSpec,
): Record<'current' | 'target', StackRevision | undefined> {
  const revisions = stackRevisions(view).filter(({ stack }) => stack === stackOf(spec))
  const specIn = ({ services }: StackRevision): ServiceSpec | undefined =>
    services.find((other) => specName(other) === specName(spec))
  const differs = (revision: StackRevision): boolean => !specIn(revision) || !hasSameTasks(specIn(revision)!, spec)
  const target = revisions.findLast(
    (revision) =>
      clusterMs(revision.meta?.createdAt) <= clusterMs(release.baselineEndedAt) &&
      (hasSucceeded(revision) || ranUntilReplaced(revision)),
  )
  return {
    current: revisions[revisions.findLastIndex(differs) + 1],
    target: target && specIn(target) && differs(target) ? target : undefined,
  }
}

/** Returns the step that restores a version without these errors; null if none is known. */
function rollbackStep(
  view: ReadView,
  release: ServiceRelease,
  { spec, previousSpec }: Service,
  target: StackRevision | undefined,
): RemedyStep | null {
  if (target) {
    const present = view
      .list('service')
      .flatMap((s) => (stackOf(s.spec) === target.stack && !s.pendingDelete ? s.spec! : []))
    const rollback = step`or roll back: shoal stack rollback ${target.stack} ${target.number}`
    return withMountChanges(rollback, { from: present, to: target.services })
  }
  if (release.failingPredecessor || !previousSpec || hasSameTasks(previousSpec, spec!)) return null
  const rollback = step`or roll back: shoal service rollback ${specName(spec)}`
  return withMountChanges(rollback, { from: [spec!], to: [previousSpec] })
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
      !mount.readonly &&
      [MountType.VOLUME, MountType.BIND].some((type) => type === mount.type) &&
      !kept.has(keyOf(mount)),
  )
  const sources = [...new Set(changed.map(({ source }) => printable(source, 100)))]
  if (sources.length === 0) return rollback
  const names = sources.slice(0, NAMES_MAX).join(', ') + (sources.length > NAMES_MAX ? ' and others' : '')
  return discarding(`the use of the data in ${names}: that version has other mounts`, rollback)
}
