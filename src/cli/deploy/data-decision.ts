// Decides what a deploy does with a writable source (docs/reference/project-data.md). Pure.
import { SMALL_SOURCE_BYTES, type SourceContents, type SourceVersion } from '../../common/rules/volume-source.js'
import type { DataFlags } from './contract.js'
import type { LocalSource } from './local-source.js'

/** What the decision needs to know about the local path. Only `digest` reads files. */
export interface LocalFacts extends Pick<LocalSource, 'exists' | 'sizeBytes' | 'permissionsDigest' | 'digest'> {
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

/** `contents` is null for a volume that does not exist. */
export async function decide(
  local: LocalFacts,
  contents: SourceContents | null,
  { data, replaces }: { readonly data: DataFlags['data']; readonly replaces: boolean },
): Promise<Decision> {
  if (replaces) return { action: 'replace' }
  if (!local.exists) return { action: 'keep', reason: contents?.State === 'data' ? 'data' : 'missing' }
  if (contents === null || contents.State === 'empty') {
    const isConfiguration = local.isFile && local.sizeBytes <= SMALL_SOURCE_BYTES
    return { action: data === 'empty' && !isConfiguration ? 'empty' : 'copy' }
  }
  const version = contents.Version
  if (contents.State === 'data' || version === null) {
    if (!(await mayHaveChanged(local, version))) return { action: 'keep', reason: 'data' }
    return { action: 'keep', reason: 'data', conflict: 'has changed both here and in the cluster' }
  }
  if ((await hasSameContents(local, version)) && local.permissionsDigest === version.Permissions)
    return { action: 'keep', reason: 'unchanged' }
  // A fresh clone has a data directory with only a placeholder, or with a developer's own files.
  if (!local.isFile && local.sizeBytes === 0 && version.SizeBytes > 0) return { action: 'keep', reason: 'missing' }
  if (data === 'empty' && local.sizeBytes > SMALL_SOURCE_BYTES && version.SizeBytes <= SMALL_SOURCE_BYTES)
    return { action: 'keep', reason: 'data' }
  const lacking = local.origin === version.Origin ? undefined : contents.Paths.find((path) => !local.has(path))
  if (lacking === undefined) return { action: 'update' }
  return { action: 'keep', reason: 'data', conflict: `lacks ${lacking}, which another checkout has sent` }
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
