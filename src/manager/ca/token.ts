import { hash, randomBytes, timingSafeEqual } from 'node:crypto'
import { invalid } from '../../common/index.js'

/** The number of digits of a SHA-256 in base 36, and of 16 random bytes. */
const DIGEST_LENGTH = 50
const SECRET_LENGTH = 25

const toBase36 = (hex: string, length: number): string => BigInt(`0x${hex}`).toString(36).padStart(length, '0')

/** SHA-256 of the root certificate's PEM text, hexadecimal: what join tokens pin. */
export const rootDigest = (rootPem: string | Uint8Array): string => hash('sha256', rootPem)

/** SWMTKN-1-<digest of the root>-<16 random bytes>, both in base 36. */
export const newJoinToken = (rootPem: string | Uint8Array): string =>
  `SWMTKN-1-${toBase36(rootDigest(rootPem), DIGEST_LENGTH)}-${toBase36(randomBytes(16).toString('hex'), SECRET_LENGTH)}`

/** A join token, taken apart. */
export interface JoinToken {
  /** The digest of the root, in hex. */
  readonly digest: string
  readonly secret: string
}

/** @throws invalid `invalidJoinToken` if the text has not the form of a token */
export function parseJoinToken(token: string): JoinToken {
  const parts = /^SWMTKN-1-([0-9a-z]{50})-([0-9a-z]{25})$/.exec(token)
  let digest = 0n
  for (const c of parts?.[1] ?? '') digest = digest * 36n + BigInt(Number.parseInt(c, 36))
  const hex = digest.toString(16).padStart(64, '0')
  if (!parts || hex.length !== 64) throw invalid('invalidJoinToken', 'invalid join token')
  return { digest: hex, secret: parts[2]! }
}

/** Compares in constant time, so that nobody can find out a token piece by piece. */
export function sameToken(a: string, b: string): boolean {
  const x = Buffer.from(a)
  const y = Buffer.from(b)
  return x.length === y.length && timingSafeEqual(x, y)
}
