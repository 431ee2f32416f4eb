// Decides what a deploy does with a writable path (docs/reference/projects.md, "Data"). Pure.
import type { CheckoutJson, CheckoutSource } from '../../../common/api/project-plan.js'
import { isPlaceholder } from '../../../common/rules/project-files.js'
import { SMALL_SOURCE_BYTES, type SourceContents, type SourceVersion } from '../../../common/rules/volume-source.js'
import { absenceOf, type MissingFiles } from './absence.js'

export type Decision =
  /** The first copy, a later version, --replace, and --data empty. */
  | { readonly action: 'copy' | 'update' | 'replace' | 'empty' }
  /**
   * The cluster's data stays. `absence` says what the local path lacks, and `conflict` why a local change is not sent.
   */
  | {
      readonly action: 'keep'
      readonly reason: 'missing' | 'unchanged' | 'data'
      readonly absence?: string
      readonly conflict?: string
    }

/**
 * Decides what a deploy does with a writable path, from its local and its deployed contents. `contents` is null for a
 * volume that does not exist.
 */
export function decide(
  local: CheckoutSource,
  contents: SourceContents | null,
  { Data: data, AllowMissing, ...missing }: Pick<CheckoutJson, 'Data' | 'AllowMissing'> & MissingFiles,
): Decision {
  if (local.Replaces) return { action: data === 'empty' ? 'empty' : 'replace' }
  if (contents === null || contents.State === 'empty') {
    if (!local.Exists) return { action: 'keep', reason: 'missing' }
    const isConfiguration = local.FileName !== '' && local.SizeBytes <= SMALL_SOURCE_BYTES
    return { action: data === 'empty' && !isConfiguration ? 'empty' : 'copy' }
  }
  const version = contents.Version
  if (contents.State === 'data' || version === null) {
    if (!mayHaveChanged(local, version)) return { action: 'keep', reason: 'data' }
    return { action: 'keep', reason: 'data', conflict: 'has changed both here and in the cluster' }
  }
  if (local.Exists && hasSameContents(local, version) && local.Permissions === version.Permissions)
    return { action: 'keep', reason: 'unchanged' }
  // A single file cannot be mounted if it does not exist.
  if (AllowMissing.includes(local.Path) && (local.Exists || version.FileName === '')) return { action: 'update' }
  const fileCount = contents.Paths.filter((path) => !isPlaceholder(path)).length
  const absence = absenceOf(local, { ...missing, sizeBytes: version.SizeBytes, fileCount })
  if (absence) return { action: 'keep', reason: 'missing', absence }
  if (data === 'empty' && local.SizeBytes > SMALL_SOURCE_BYTES && version.SizeBytes <= SMALL_SOURCE_BYTES)
    return { action: 'keep', reason: 'data' }
  if (missing.isTracked || local.Origin === version.Origin || local.MissingFile === '') return { action: 'update' }
  return { action: 'keep', reason: 'data', conflict: `lacks ${local.MissingFile}, which another checkout has sent` }
}

const hasSameContents = (local: CheckoutSource, version: SourceVersion): boolean =>
  local.SizeBytes === version.SizeBytes &&
  ((local.SizeBytes > SMALL_SOURCE_BYTES && local.Fingerprint === version.LocalFingerprint) ||
    (local.Digest !== '' && local.Digest === version.Digest))

/** Whether the local path differs from what was sent. After a takeover it may be the directory that the node has copied. */
const mayHaveChanged = (local: CheckoutSource, version: SourceVersion | null): boolean =>
  local.FileCount > 0 &&
  ![version?.LocalFingerprint, version?.Fingerprint].includes(local.Fingerprint) &&
  (local.Digest === '' || local.Digest !== version?.Digest)
