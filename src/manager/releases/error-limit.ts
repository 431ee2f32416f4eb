// The label that makes an update wait for the responses of its tasks, and roll back if too many are errors.
import {
  DeploymentState,
  ErrorLimitCheck,
  ReleaseState,
  type Service,
  type ServiceRelease,
  type ServiceSpec,
  UpdateState,
} from '#proto'
import { badLabel } from '../../common/rules/domain-route.js'
import { checkErrorRate, MAX_ERROR_RATE_LABEL as LABEL, parseErrorRate } from '../../common/rules/error-rate.js'
import { clusterMs, isDeploying, specName, stackOf, usesGateway } from '../objects/index.js'
import { isClosing, isPhaseRunning } from '../project-policy/index.js'
import type { ReadView } from '../store/index.js'
import { type Counts, rateOf, totalOf } from './statistics.js'

const labelValue = (spec: ServiceSpec | null): string | undefined =>
  spec?.annotations?.labels[LABEL] ?? spec?.task?.container?.labels[LABEL]

/** Returns the limit, from 0 to 1; null if the service has no valid one. */
export const errorLimitOf = (spec: ServiceSpec | null): number | null => parseErrorRate(labelValue(spec))

/** Checks the label of a service. @throws invalid `badLabel` */
export function admitErrorLimit({ spec }: Service): void {
  const value = labelValue(spec)
  if (value === undefined || value.trim().toLowerCase() === 'none') return
  checkErrorRate(value)
  if (!usesGateway({ spec }))
    throw badLabel(LABEL, 'only the responses of a domain are counted: add the label shoal.domain, or remove this one')
}

/** For messages: "12 of 60 requests (20 %)". */
export const errorsText = (counts: Counts): string =>
  `${counts.errors} of ${totalOf(counts)} requests (${Number((100 * rateOf(counts)).toPrecision(2))} %)`

/** For messages: "shoal.domain.max-error-rate=5%". */
export const limitText = (spec: ServiceSpec | null): string => `${LABEL}=${labelValue(spec)?.trim()}`

/**
 * Whether the limit applies to the service's last update now. It does not apply to a rollback. An update in a cutover gets no
 * requests, so the limit applies to it afterwards, in its deployment's phase "monitor".
 */
export function hasLimitedUpdate(view: Pick<ReadView, 'list'>, service: Service): boolean {
  if (errorLimitOf(service.spec) === null || !usesGateway(service)) return false
  const { state, startedAt } = service.updateStatus ?? {}
  const deployment = view.list('deployment').find((one) => one.stack === stackOf(service.spec) && isDeploying(one))
  if (state === UpdateState.UPDATE_UPDATING) return !isClosing(view, deployment)
  return (
    state === UpdateState.UPDATE_COMPLETED &&
    deployment?.state === DeploymentState.DEPLOYMENT_RUNNING &&
    isPhaseRunning(deployment, 'monitor') &&
    clusterMs(startedAt) >= clusterMs(deployment.meta?.createdAt)
  )
}

/** Whether the release of a service fails no more requests than its limit allows. Without a limit, it never does. */
export function isWithinErrorLimit(view: Pick<ReadView, 'get'>, service: Service): boolean {
  const responses = view.get('serviceRelease', service.id)?.responses
  const limit = errorLimitOf(service.spec)
  return limit !== null && (!responses || rateOf(responses) <= limit)
}

/** What the limit means for an update. */
export interface ErrorLimitResult {
  /** Whether the update must not complete yet. */
  readonly isPending: boolean
  /** Set if the update has to be rolled back. It continues "update rolled back". */
  readonly cause?: string
}

/** Reads the stored result for the service's update in progress. */
export function errorLimitResult(view: Pick<ReadView, 'get' | 'list' | 'cluster'>, service: Service): ErrorLimitResult {
  if (!hasLimitedUpdate(view, service)) return { isPending: false }
  const release = releaseOfUpdate(view, service)
  if (!release) return { isPending: true }
  if (release.limitCheck !== ErrorLimitCheck.LIMIT_EXCEEDED)
    return { isPending: release.limitCheck === ErrorLimitCheck.LIMIT_PENDING }
  const cause =
    release.state === ReleaseState.RELEASE_FAILING && rateOf(release.responses!) > errorLimitOf(service.spec)!
      ? `the new tasks failed ${errorsText(release.responses!)}, above`
      : 'a new task has not opened its port in time or does not answer, and the service has'
  return { isPending: false, cause: `due to errors: ${cause} ${limitText(service.spec)}` }
}

/** Returns the stored release of the service's last update; null until the leader has stored that. */
function releaseOfUpdate(view: Pick<ReadView, 'get'>, service: Service): ServiceRelease | null {
  const release = view.get('serviceRelease', service.id)
  return release && clusterMs(release.startedAt) >= clusterMs(service.updateStatus?.startedAt) ? release : null
}

/** For the progress of an update with a limit: "3 of 120 requests (2.5 %) have failed, and the limit is 5%". */
export function errorRateText(view: Pick<ReadView, 'get'>, service: Service): string {
  const counts = releaseOfUpdate(view, service)?.responses
  const rate = counts && totalOf(counts) > 0 ? `${errorsText(counts)} have failed` : 'no request has been counted yet'
  return `${rate}, and the limit is ${labelValue(service.spec)?.trim()}`
}

/** Returns the warning for an update that completes although its release is failing; otherwise "". */
export function failingReleaseWarning(view: Pick<ReadView, 'get'>, service: Service): string {
  const release = releaseOfUpdate(view, service)
  if (release?.state !== ReleaseState.RELEASE_FAILING) return ''
  const name = specName(service.spec)
  return `${name} has failed ${errorsText(release.responses!)} since its update: see \`shoal status\` and \`shoal service logs ${name}\``
}
