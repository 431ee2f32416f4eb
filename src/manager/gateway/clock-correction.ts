// Corrects the times of a domain that a leader has stored while its clock was ahead. Pure.
import type { Domain, DomainFailure } from '#proto'
import { isInFuture } from '../objects/index.js'
import { BACKOFF_JITTER, REFUSED_BACKOFF, RETRY_AFTER_MAX_MS } from './options.js'

const BACKOFF_MAX_MS = REFUSED_BACKOFF.maxMs * (1 + BACKOFF_JITTER)

/** The time of the last attempt is not stored, but it was not before this. */
const earliestAttemptMs = ({ sinceMs, retryAtMs, blockedUntilMs }: DomainFailure): number =>
  Math.max(sinceMs, blockedUntilMs - RETRY_AFTER_MAX_MS, retryAtMs > blockedUntilMs ? retryAtMs - BACKOFF_MAX_MS : 0)

export const needsClockCorrection = ({ failure, failedValidationsMs, issuedMs }: Domain, nowMs: number): boolean =>
  isInFuture(Math.max(failure ? earliestAttemptMs(failure) : 0, ...failedValidationsMs, ...issuedMs), nowMs)

/** Moves attempts in the future to now, so that they still count for the CA's limits, and shortens the backoff. */
export function withCorrectedTimes(domain: Domain, nowMs: number): Domain {
  const corrected = (ms: number): number => Math.min(ms, nowMs)
  return {
    ...domain,
    failure: domain.failure && correctedFailure(domain.failure, nowMs),
    failedValidationsMs: domain.failedValidationsMs.map(corrected),
    issuedMs: domain.issuedMs.map(corrected),
  }
}

function correctedFailure(failure: DomainFailure, nowMs: number): DomainFailure {
  const blockedUntilMs = Math.min(failure.blockedUntilMs, nowMs + RETRY_AFTER_MAX_MS)
  const retryAtMs = Math.max(blockedUntilMs, Math.min(failure.retryAtMs, nowMs + REFUSED_BACKOFF.minMs))
  return { ...failure, sinceMs: Math.min(failure.sinceMs, nowMs), blockedUntilMs, retryAtMs }
}
