// When certificates are ordered, renewed and retried. Pure. The times of a certificate are wall times, and backoffs and
// rate limits are in cluster time.

import { hash } from 'node:crypto'
import {
  type Domain,
  type DomainCertificate,
  DomainFailure,
  type DomainOrder,
  type GatewayState,
  type Timestamp,
} from '#proto'
import { timeText } from '../../common/index.js'
import { clusterMs, millis, toClusterMs, toWallMs } from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import type { AcmeError } from './acme-error.js'
import type { RenewalWindow } from './acme-order.js'
import { sharedWildcards } from './dns-settings.js'
import { hasSuffix, internalSuffixes } from './labels.js'
import {
  BACKOFF_JITTER,
  CERTIFICATES_PER_WEEK,
  DAY_MS,
  FAILED_VALIDATIONS_PER_HOUR,
  HOUR_MS,
  REFUSED_BACKOFF,
  UNAVAILABLE_BACKOFF,
  UNREADABLE_ORDER_MS,
} from './options.js'

const WEEK_MS = 7 * DAY_MS

/** Whether a service's labels name the domain. */
export const isInUse = (domain: Domain): boolean => domain.serviceIds.length > 0

/** Whether the domain is in use, or is a wildcard whose certificate is kept for other domains. */
export const isManaged = (domain: Domain, gateway: GatewayState | null | undefined): boolean =>
  isInUse(domain) || sharedWildcards(gateway?.spec).includes(domain.id)

/** The domain that has the orders and failures for this one's certificate: its wildcard, or itself. */
export const certificateOwner = (view: ReadView, domain: Domain): Domain =>
  view.get('domain', domain.wildcard) ?? domain

/** The `source` that a certificate issued now would have; null if the cluster cannot issue one for the domain. */
export function sourceFor(domain: Domain, { spec }: GatewayState): string | null {
  if (domain.tls === 'internal') return hasSuffix(domain.id, internalSuffixes(spec)) ? 'internal' : null
  return (domain.tls === 'acme' && spec?.acmeDirectory) || null
}

/** Identifies everything that the operator can change to make a failed attempt succeed. */
export function settingsOf({ tls }: Pick<Domain, 'tls'>, { spec, eabHmacKey }: GatewayState): string {
  const settings = [tls, spec?.acmeDirectory, spec?.acmeCa, spec?.acmeProfile, spec?.email]
  if (spec?.acmeEabKeyId) settings.push(spec.acmeEabKeyId, eabHmacKey)
  return hash('sha256', JSON.stringify(settings)).slice(0, 16)
}

/** The domain's order in progress; null if it has none with the present CA and account. */
export function currentOrder({ order }: Domain, { spec, accountThumbprint }: GatewayState): DomainOrder | null {
  const isOwn = order?.accountThumbprint === '' || order?.accountThumbprint === accountThumbprint
  return isOwn && order?.directory === spec?.acmeDirectory ? order : null
}

/** When the next attempt to get a certificate is due, in cluster time; null if there will be none. */
export function nextAttemptMs(domain: Domain, gateway: GatewayState, now: Timestamp): number | null {
  const source =
    gateway.enabled && isManaged(domain, gateway) && domain.wildcard === '' ? sourceFor(domain, gateway) : null
  if (source === null) return null
  const { certificate, failure, order, renewalRequested } = domain
  const isUrgent = certificate?.source !== source || renewalRequested || order !== null
  const dueMs = isUrgent ? 0 : toClusterMs(certificate.renewAtMs, now)
  // Interrupted DNS-01 orders count against the limit without being a failure.
  if (!failure && domain.dnsSettings !== '') return Math.max(dueMs, earliestRetryMs(domain))
  if (!failure || failure.settings !== settingsOf(domain, gateway)) return dueMs
  // Also if the certificate is not due: a renewal on request is retried like any other.
  return Math.max(renewalRequested ? 0 : failure.retryAtMs, earliestRetryMs(domain))
}

/** The time before which the CA's limits forbid another attempt, whatever the backoff. */
export function earliestRetryMs({ failure, failedValidationsMs }: Domain): number {
  const oldest = failedValidationsMs.at(-FAILED_VALIDATIONS_PER_HOUR)
  return Math.max(failure?.blockedUntilMs ?? 0, oldest === undefined ? 0 : oldest + HOUR_MS)
}

/** Why a renewal on request would risk the CA's rate limits; null if it would not. */
export function renewalRefusal(domain: Domain, gateway: GatewayState, now: Timestamp): string | null {
  const nowMs = clusterMs(now)
  const retryMs = domain.failure?.settings === settingsOf(domain, gateway) ? earliestRetryMs(domain) : 0
  if (retryMs > nowMs) return `the CA's rate limits allow no further attempt before ${timeText(toWallMs(retryMs, now))}`
  const oldest = domain.certificate?.source === sourceFor(domain, gateway) && domain.issuedMs.at(-CERTIFICATES_PER_WEEK)
  if (oldest && oldest + WEEK_MS > nowMs)
    return `${CERTIFICATES_PER_WEEK} certificates were issued for it within a week, so the CA's rate limit is near: try again after ${timeText(toWallMs(oldest + WEEK_MS, now))}`
  return null
}

/** No schedule renews a new certificate at once, even if the CA's window or this host's clock says so. */
const earliestRenewalMs = ({ obtainedMs, notBeforeMs, notAfterMs }: DomainCertificate): number =>
  obtainedMs + Math.min(HOUR_MS, (notAfterMs - notBeforeMs) / 3)

/** The time of renewal within the CA's window. The present one stays if it is inside. `random`: in [0, 1). */
export function renewalInWindow(certificate: DomainCertificate, window: RenewalWindow, random: number): number {
  const { renewAtMs, notAfterMs, notBeforeMs } = certificate
  const latestMs = notAfterMs - (notAfterMs - notBeforeMs) / 10
  const clamp = (ms: number): number => Math.floor(Math.max(earliestRenewalMs(certificate), Math.min(ms, latestMs)))
  const [startMs, endMs] = [clamp(window.startMs), clamp(window.endMs)]
  return renewAtMs >= startMs && renewAtMs <= endMs ? renewAtMs : Math.floor(startMs + random * (endMs - startMs))
}

/** The domain with a new certificate, which is due after two thirds of its lifetime unless ARI says otherwise. */
export function withCertificate(domain: Domain, certificate: DomainCertificate, now: Timestamp): Domain {
  const { notBeforeMs, notAfterMs, source } = certificate
  const twoThirdsMs = notBeforeMs + ((notAfterMs - notBeforeMs) * 2) / 3
  const earlier = domain.certificate?.source === source ? domain.issuedMs : []
  return {
    ...domain,
    certificate: { ...certificate, renewAtMs: Math.floor(Math.max(twoThirdsMs, earliestRenewalMs(certificate))) },
    order: null,
    failure: null,
    renewalRequested: false,
    issuedMs: source === 'internal' ? [] : [...earlier, clusterMs(now)].slice(-CERTIFICATES_PER_WEEK),
  }
}

/** The domain after a failed attempt. It keeps its certificate, and an order that may still yield one. */
export function withFailure(
  domain: Domain,
  error: Pick<AcmeError, 'kind' | 'message' | 'fields'>,
  attempt: { readonly settings: string; readonly checkError: string; readonly now: Timestamp; readonly random: number },
): Domain {
  const nowMs = clusterMs(attempt.now)
  const isRepeated = domain.failure?.settings === attempt.settings
  const count = isRepeated ? domain.failure!.count + 1 : 1
  const isTransient = error.kind === 'unavailable' || error.kind === 'unreadable'
  const { minMs, maxMs } = isTransient && error.fields.type !== 'rateLimited' ? UNAVAILABLE_BACKOFF : REFUSED_BACKOFF
  const backoffMs = Math.min(maxMs, minMs * 2 ** (count - 1)) * (1 + attempt.random * BACKOFF_JITTER)
  const blockedUntilMs = error.fields.retryAtMs ? toClusterMs(error.fields.retryAtMs, attempt.now) : 0
  const validations = isRepeated || !domain.failure ? domain.failedValidationsMs : []
  return {
    ...domain,
    order: orderAfterFailure(domain.order, error.kind, nowMs),
    renewalRequested: false,
    failedValidationsMs: [...validations, ...(error.kind === 'validation' ? [nowMs] : [])].slice(
      -FAILED_VALIDATIONS_PER_HOUR,
    ),
    failure: DomainFailure.create({
      error: error.message,
      count,
      sinceMs: domain.failure?.sinceMs ?? millis(attempt.now),
      retryAtMs: Math.floor(Math.max(nowMs + backoffMs, blockedUntilMs)),
      blockedUntilMs,
      settings: attempt.settings,
      checkError: attempt.checkError,
    }),
  }
}

/** The domain after the cause of its failure may have been corrected. The CA's limits still apply. */
export const withoutBackoff = (domain: Domain): Domain => ({
  ...domain,
  failure: domain.failure && { ...domain.failure, checkError: '', retryAtMs: 0 },
})

/** The domain without its order, whose authorization was deactivated. Let's Encrypt counts that as a failed validation. */
export const withoutOrder = (domain: Domain, now: Timestamp): Domain => ({
  ...domain,
  order: null,
  failedValidationsMs: [...domain.failedValidationsMs, clusterMs(now)].slice(-FAILED_VALIDATIONS_PER_HOUR),
})

/** The order has the only copy of the certificate's key, so it is given up only if the CA has ended or lost it. */
function orderAfterFailure(order: DomainOrder | null, kind: AcmeError['kind'], nowMs: number): DomainOrder | null {
  if (kind === 'unavailable') return order
  if (kind !== 'unreadable' || !order) return null
  const unreadableSinceMs = order.unreadableSinceMs || nowMs
  return nowMs < unreadableSinceMs + UNREADABLE_ORDER_MS ? { ...order, unreadableSinceMs } : null
}
