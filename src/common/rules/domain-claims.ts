// Decides which routes and redirects of the gateway a service's labels claim. The gateway's admission checks the labels
// themselves.
import { isDeepStrictEqual } from 'node:util'
import { DOMAIN_LABEL, labelEntries, REDIRECT_LABEL } from './domain-labels.js'
import type { Labels } from './labels.js'

/** An entry of the label `shoal.domain` or `shoal.domain.redirect`. */
export interface DomainClaim {
  readonly entry: string
  readonly name: string
  /** The claimed path, or null for a name that redirects to the service's first domain, which takes all its paths. */
  readonly path: string | null
  /** Set for the entries of `shoal.domain.redirect`. */
  readonly isRedirect?: true
}

export function labelClaims(labels: Labels): DomainClaim[] {
  return [DOMAIN_LABEL, REDIRECT_LABEL].flatMap((label) =>
    labelEntries(labels[label] ?? '').map((entry) => {
      const [, name = '', path = ''] = /^([^/:=]*)([^:=]*)/.exec(entry)!
      return {
        entry,
        name: name.toLowerCase().replace(/\.$/, ''),
        path: label === REDIRECT_LABEL && !entry.includes('=') ? null : path.replace(/\/$/, ''),
        ...(label === REDIRECT_LABEL && { isRedirect: true }),
      }
    }),
  )
}

export const isSameClaim = (a: DomainClaim, b: DomainClaim): boolean => a.name === b.name && a.path === b.path

/** Whether the gateway still answers the requests of `old` if `next` replaces it, from a service or with a redirect. */
export const replacesClaim = (next: DomainClaim, old: DomainClaim): boolean =>
  next.name === old.name && (next.path === null || next.path === (old.path ?? ''))

/** Whether the two cannot be served together. */
export const overlaps = (a: DomainClaim, b: DomainClaim): boolean =>
  a.name === b.name && (a.path === b.path || a.path === null || b.path === null)

function claimLabels(claims: readonly DomainClaim[]): Labels {
  const entries = (some: readonly DomainClaim[]): string => some.map((claim) => claim.entry).join(',')
  return {
    [DOMAIN_LABEL]: entries(claims.filter((claim) => !claim.isRedirect)),
    [REDIRECT_LABEL]: entries(claims.filter((claim) => claim.isRedirect)),
  }
}

/** The labels that apply to all routes of a service, such as its access rules. */
const optionLabels = (labels: Labels): Labels =>
  Object.fromEntries(
    Object.entries(labels).filter(([key]) => key.startsWith(`${DOMAIN_LABEL}.`) && key !== REDIRECT_LABEL),
  )

/**
 * The labels to add for claims that a service had in `old`, with the options that they had there.
 *
 * @throws if it has routes with other options, since one of them would get the wrong access rules
 */
export function labelsWithClaims(labels: Labels, old: Labels, restored: readonly DomainClaim[]): Labels {
  if (restored.length === 0) return {}
  const current = labelClaims(labels)
  if (current.length > 0 && !isDeepStrictEqual(optionLabels(labels), optionLabels(old)))
    throw new Error(`its ${DOMAIN_LABEL}.* labels have changed`)
  // Redirects lead to the first domain, so the old order is kept.
  const all = [...current, ...restored]
  const ordered = labelClaims(old).flatMap((claim) => all.filter((other) => isSameClaim(claim, other)))
  return { ...optionLabels(old), ...claimLabels([...new Set([...ordered, ...current])]) }
}

/**
 * A function that removes these claims from the labels of a service or of its containers; `all` has both. Without a route
 * none of the gateway's labels is left, since the others need one.
 */
export function labelsWithoutClaims(all: Labels, lost: readonly DomainClaim[]): (labels: Labels) => Labels {
  if (lost.length === 0) return (labels) => labels
  const values = claimLabels(labelClaims(all).filter((claim) => !lost.some((other) => isSameClaim(claim, other))))
  const isDropped = (key: string): boolean => values[DOMAIN_LABEL] === '' && `${key}.`.startsWith(`${DOMAIN_LABEL}.`)
  return (labels) =>
    Object.fromEntries(
      Object.entries(labels).flatMap(([key, value]) => (isDropped(key) ? [] : [[key, values[key] ?? value]])),
    )
}
