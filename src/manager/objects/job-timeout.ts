import type { Service, ServiceSpec } from '#proto'
import { parseNonNegativeDuration } from '../../common/index.js'
import { hasExtendedUnit } from '../../common/rules/extended-units.js'
import { NANOS_PER_MS } from './time.js'

export const JOB_TIMEOUT_LABEL = 'shoal.job.timeout'
/** The name in `common/rules/features.ts`. */
export const JOB_TIMEOUT = 'job-timeout'

/** The label of the service or, as with the other labels of jobs, of its containers. */
export const jobTimeoutLabel = (spec: ServiceSpec | null): string | undefined =>
  (spec?.annotations?.labels[JOB_TIMEOUT_LABEL] ?? spec?.task?.container?.labels[JOB_TIMEOUT_LABEL])?.trim()

/** How long a run may take; null without a valid limit. */
export function jobTimeoutMs(spec: ServiceSpec | null): number | null {
  const ms = (parseNonNegativeDuration(jobTimeoutLabel(spec)?.toLowerCase() ?? '') ?? 0) / NANOS_PER_MS
  return ms >= 1000 ? ms : null
}

/**
 * Whether an earlier version has stored the limit, and has ignored it because of its unit. It applies from the service's next
 * update on, so that an upgrade stops no job.
 */
export const isJobTimeoutIgnored = ({ spec, appliesExtendedTimeout }: Service): boolean =>
  !appliesExtendedTimeout && hasExtendedUnit(jobTimeoutLabel(spec) ?? '')

export const TIMED_OUT_MESSAGE = `it took longer than its ${JOB_TIMEOUT_LABEL}, and was stopped`
