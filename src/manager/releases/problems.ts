import { ReleaseState, type Service, type ServiceRelease } from '#proto'
import { remedy, step } from '../../common/rules/remedy.js'
import { clusterMs, desiredReplicas, specName, stackOf, stackRevisions } from '../objects/index.js'
import type { Problem, ProblemRule } from '../problems/contract.js'
import { revisionOfVersion } from '../problems/rollback-advice.js'
import type { ReadView } from '../store/index.js'
import { errorLimitOf, errorsText, limitText } from './error-limit.js'
import { rateOf, totalOf } from './statistics.js'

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
  return clusterMs(service.updateStatus?.startedAt) <= clusterMs(release.startedAt)
}

function problemOf(view: ReadView, release: ServiceRelease, service: Service): Problem {
  const name = specName(service.spec)
  const revisions = stackRevisions(view).filter(({ stack }) => stack === stackOf(service.spec))
  const updated = (release.updatedService && view.byName('service', release.updatedService)) || service
  const current = revisionOfVersion(revisions, updated.spec!)
  const domains = view
    .list('domain')
    .filter(({ routes }) => routes.some((route) => (route.access ?? route).serviceId === service.id))
  const where = domains[0] ? ` for domain ${domains[0].id}${domains.length > 1 ? ' and others' : ''}` : ''
  const since = current ? `revision ${current.number} of stack ${current.stack}` : 'its current version'
  const update = updated === service ? '' : `, which has updated ${release.updatedService}`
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
  return {
    kind: 'release_failing',
    subject: { type: 'service', name },
    cause: `has failed ${counts}${where} with ${since}${update}${limit}${before}`,
    ...remedy(step`see shoal service logs ${specName(updated.spec)}`, 'then correct the service or what it depends on'),
    suspectedUpdate: {
      ...(updated !== service && { service: release.updatedService }),
      ...(release.failingPredecessor && { workedUntilMs: clusterMs(release.baselineEndedAt) }),
    },
  }
}
