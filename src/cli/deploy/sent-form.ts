// Describes a writable path in the terms of the version that was sent last, where the two differ in nothing that counts.
import { SMALL_SOURCE_BYTES, type SourceVersion } from '../../common/rules/volume-source.js'
import type { LocalSource } from './local-source.js'

type Form = Pick<LocalSource, 'sizeBytes' | 'digest'> & { readonly fingerprint: string }
type Permissions = Pick<LocalSource, 'permissionsDigest' | 'ownersKey'>

/** Returns the path with its files of the Finder and of Windows if the version has exactly those, as a first copy may. */
export async function sentForm<T extends Form>(
  local: T & { readonly whole?: T },
  sent: SourceVersion | null,
): Promise<T> {
  const { whole } = local
  if (!whole || whole.sizeBytes !== sent?.SizeBytes) return local
  const isSame =
    whole.fingerprint === sent.LocalFingerprint ||
    (whole.sizeBytes <= SMALL_SOURCE_BYTES && (await whole.digest().catch(() => '')) === sent.Digest)
  return isSame ? whole : local
}

/**
 * Returns the `Permissions` of a new version: the digest of the local ones, and then the owners that the copy gets
 * instead.
 */
export const versionPermissions = ({ permissionsDigest, ownersKey }: Permissions): string =>
  ownersKey ? `${permissionsDigest} ${ownersKey}` : permissionsDigest

/**
 * Returns the `Permissions` to compare with those that were sent. A copy with the local owners stays while services
 * mount it, and one with other owners stays if this machine chooses none.
 */
export function comparedPermissions(local: Permissions, sent: string, isMounted: boolean): string {
  const isSame = local.ownersKey
    ? isMounted && sent === local.permissionsDigest
    : sent.split(' ')[0] === local.permissionsDigest
  return isSame ? sent : versionPermissions(local)
}
