// Decides what a deploy does with a writable source (docs/reference/project-data.md). Pure.

import { isDesktopFile } from '../../common/rules/desktop-files.js'
import { SMALL_SOURCE_BYTES, type SourceContents, type SourceVersion } from '../../common/rules/volume-source.js'
import type { DataFlags } from './contract.js'
import type { LocalSource } from './local-source.js'

/** What the decision needs to know about the local path. Only `digest` reads files. */
export interface LocalFacts extends Pick<LocalSource, 'exists' | 'sizeBytes' | 'permissionsDigest' | 'digest'> {
  /** That of `Ownership`. */
  readonly ownersKey?: string
  /** The `origin` as 0.5.0 has computed it. */
  readonly formerOrigin?: string
  /** The path with its files of the Finder and of Windows, if it has any. The copies of 0.5.0 have those. */
  readonly whole?: LocalFacts
  readonly isFile: boolean
  readonly fingerprint: string
  readonly origin: string
  /** Whether a path below the source exists. */
  has(path: string): boolean
}

export type Decision =
  /** The first copy, a later version, and --replace. */
  | { readonly action: 'copy' | 'update' | 'replace' }
  /** --data empty. */
  | { readonly action: 'empty' }
  /** `conflict` says why a local change is not sent. */
  | { readonly action: 'keep'; readonly reason: 'missing' | 'unchanged' | 'data'; readonly conflict?: string }

/** `contents` is null for a volume that does not exist. `isMounted`: a deployed service has the volume. */
export async function decide(
  local: LocalFacts,
  contents: SourceContents | null,
  {
    data,
    replaces,
    isMounted,
  }: { readonly data: DataFlags['data']; readonly replaces: boolean; readonly isMounted?: boolean },
): Promise<Decision> {
  if (replaces) return { action: 'replace' }
  // The engine would create the directory for root, and Docker Desktop would let the service write to it.
  if (!local.exists && local.ownersKey && !isMounted && (contents?.State ?? 'empty') === 'empty')
    return { action: 'copy' }
  if (!local.exists) return { action: 'keep', reason: contents?.State === 'data' ? 'data' : 'missing' }
  if (contents === null || contents.State === 'empty') {
    const isConfiguration = local.isFile && local.sizeBytes <= SMALL_SOURCE_BYTES
    return { action: data === 'empty' && !isConfiguration ? 'empty' : 'copy' }
  }
  const version = contents.Version
  if (contents.State === 'data' || version === null) {
    const isChanged =
      (await mayHaveChanged(local, version)) && (!local.whole || (await mayHaveChanged(local.whole, version)))
    if (!isChanged) return { action: 'keep', reason: 'data' }
    return { action: 'keep', reason: 'data', conflict: 'has changed both here and in the cluster' }
  }
  for (const form of local.whole ? [local, local.whole] : [local])
    if (hasSamePermissions(form, version, isMounted) && (await hasSameContents(form, version)))
      return { action: 'keep', reason: 'unchanged' }
  // A fresh clone has a data directory with only a placeholder, or with a developer's own files.
  if (!local.isFile && local.sizeBytes === 0 && version.SizeBytes > 0) return { action: 'keep', reason: 'missing' }
  if (data === 'empty' && local.sizeBytes > SMALL_SOURCE_BYTES && version.SizeBytes <= SMALL_SOURCE_BYTES)
    return { action: 'keep', reason: 'data' }
  const isSameCheckout = [local.origin, local.formerOrigin].includes(version.Origin)
  const lacking = isSameCheckout ? undefined : contents.Paths.find((path) => !local.has(path) && !isDesktopFile(path))
  if (lacking === undefined) return { action: 'update' }
  return { action: 'keep', reason: 'data', conflict: `lacks ${lacking}, which another checkout has sent` }
}

/** The `Permissions` of a version: the digest of the local ones, and then the owners that the copy has got instead. */
export const versionPermissions = ({ permissionsDigest, ownersKey }: LocalFacts): string =>
  ownersKey ? `${permissionsDigest} ${ownersKey}` : permissionsDigest

/** A copy with the local owners stays while services use it, and so does one with others if this machine chooses none. */
function hasSamePermissions(local: LocalFacts, { Permissions }: SourceVersion, isMounted = false): boolean {
  if (!local.ownersKey) return Permissions.split(' ')[0] === local.permissionsDigest
  return Permissions === versionPermissions(local) || (isMounted && Permissions === local.permissionsDigest)
}

async function hasSameContents(local: LocalFacts, version: SourceVersion): Promise<boolean> {
  if (local.sizeBytes !== version.SizeBytes) return false
  if (local.sizeBytes > SMALL_SOURCE_BYTES && local.fingerprint === version.LocalFingerprint) return true
  return (await local.digest()) === version.Digest
}

/** Whether the local path differs from what was sent. It only decides about a warning, so a large one is not read. */
async function mayHaveChanged(local: LocalFacts, version: SourceVersion | null): Promise<boolean> {
  if (local.sizeBytes === 0 || local.fingerprint === version?.LocalFingerprint) return false
  return local.sizeBytes > SMALL_SOURCE_BYTES || (await local.digest().catch(() => null)) !== version?.Digest
}
