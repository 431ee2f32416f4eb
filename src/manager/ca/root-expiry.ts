// The end of a root CA's validity. After it, nodes reject all certificates of that root, whatever their own validity.
import { X509Certificate } from 'node:crypto'

const expiries = new WeakMap<Uint8Array, number>()

/** When a stored root expires, in ms since the epoch; infinite if there is none, or a node has reported an unreadable one. */
export function rootExpiryMs(cert: Uint8Array | undefined): number {
  if (!cert?.length) return Number.POSITIVE_INFINITY
  if (!expiries.has(cert))
    try {
      expiries.set(cert, new X509Certificate(cert).validToDate.getTime())
    } catch {
      expiries.set(cert, Number.POSITIVE_INFINITY)
    }
  return expiries.get(cert)!
}

/** When the last of the trusted certificates that have issued `leaf` expires; infinite if none has. */
export function issuerExpiryMs(leaf: X509Certificate, trusted: string): number {
  const issuers = (trusted.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? [])
    .map((pem) => new X509Certificate(pem))
    .filter((cert) => leaf.checkIssued(cert))
  return issuers.length > 0 ? Math.max(...issuers.map(({ validTo }) => Date.parse(validTo))) : Number.POSITIVE_INFINITY
}

export const EXPIRED_ROOT_REMEDY =
  'run shoal swarm recover once, on one manager, which replaces the root CA. If that has been done, join each other node again with a new token'
