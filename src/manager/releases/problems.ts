import { ReleaseState, type Service, type ServiceRelease, type ServiceSpec, type StackRevision } from '#proto'
import { isEquivalent } from '../../common/rules/spec-normal-form.js'
import {
  clusterMs,
  desiredReplicas,
  hasSucceeded,
  ranUntilReplaced,
  stackOf,
  stackRevisions,
} from '../objects/index.js'
import type { Problem, ProblemRule } from '../problems/contract.js'
import type { ReadView } from '../store/index.js'
import { errorLimitOf, errorsText, limitText } from './error-limit.js'
import { totalOf } from './statistics.js'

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

const nameOf = (spec: ServiceSpec | null): string => spec?.annotations?.name ?? ''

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
  const name = nameOf(service.spec)
  const { current, target } = revisionsOf(view, release, service.spec!)
  const domains = view
    .list('domain')
    .filter(({ routes }) => routes.some((route) => (route.access ?? route).serviceId === service.id))
  const where = domains[0] ? ` for domain ${domains[0].id}${domains.length > 1 ? ' and others' : ''}` : ''
  const since = current ? `revision ${current.number} of stack ${current.stack}` : 'its current version'
  const limit = errorLimitOf(service.spec) === null ? '' : `, above ${limitText(service.spec)}`
  const before = totalOf(release.baseline!) > 0 ? `; earlier versions failed ${errorsText(release.baseline!)}` : ''
  const rollback = rollbackCommand(release, service, target)
  return {
    kind: 'release_failing',
    subject: { type: 'service', name },
    cause: `has failed ${errorsText(release.responses!)}${where} with ${since}${limit}${before}`,
    remedy: rollback
      ? `roll back: ${rollback}; see shoal service logs ${name}`
      : `see shoal service logs ${name}, and correct the service or what it depends on`,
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
    services.find((other) => nameOf(other) === nameOf(spec))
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

/** Returns the command that restores a version without these errors; null if none is known. */
function rollbackCommand(
  release: ServiceRelease,
  { spec, previousSpec }: Service,
  target: StackRevision | undefined,
): string | null {
  if (target) return `shoal stack rollback ${target.stack} ${target.number}`
  if (release.failingPredecessor || !previousSpec || hasSameTasks(previousSpec, spec!)) return null
  return `shoal service rollback ${nameOf(spec)}`
}
