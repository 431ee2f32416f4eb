import type { ServiceSpec } from '#proto'
import { parseNonNegativeDuration } from '../../common/index.js'
import { NANOS_PER_MS } from './time.js'

export const JOB_TIMEOUT_LABEL = 'shoal.job.timeout'

/** The label of the service or, as with the other labels of jobs, of its containers. */
export const jobTimeoutLabel = (spec: ServiceSpec | null): string | undefined =>
  (spec?.annotations?.labels[JOB_TIMEOUT_LABEL] ?? spec?.task?.container?.labels[JOB_TIMEOUT_LABEL])?.trim()

/** How long a run may take; null without a valid limit. */
export function jobTimeoutMs(spec: ServiceSpec | null): number | null {
  const ms = (parseNonNegativeDuration(jobTimeoutLabel(spec)?.toLowerCase() ?? '') ?? 0) / NANOS_PER_MS
  return ms >= 1000 ? ms : null
}

export const TIMED_OUT_MESSAGE = `it took longer than its ${JOB_TIMEOUT_LABEL}, and was stopped`
