import type { BackupImage, BackupRepository, RepositoryFinding } from '#proto'
import { type ImageRestore, shownImage } from '../common/rules/backup-images.js'
import type { ProgressMessage } from '../runtime/index.js'
import type { BackupBackend } from './contract.js'

/** What a rebuild has to say about images that it could not bring back. */
export interface ImageReport {
  /** For images that the target does not have. */
  readonly warnings: string[]
  /** For backups that could not be loaded. */
  readonly errors: string[]
  readonly findings: RepositoryFinding[]
}

/** Loads images of services from a target. */
export async function rebuildImages(
  backend: Pick<BackupBackend, 'restoreImages'>,
  repository: BackupRepository,
  images: readonly BackupImage[],
  { onProgress, signal }: { readonly onProgress: (message: ProgressMessage) => void; readonly signal: AbortSignal },
): Promise<ImageReport> {
  const report: ImageReport = { warnings: [], errors: [], findings: [] }
  const onRestore = ({ image, state, error }: ImageRestore<BackupImage>): void => {
    const { services } = image
    const users = services.length > 0 ? `service ${services.join(', ')}` : 'a rollback'
    const what = `image ${shownImage(image)} of ${users}`
    const remedy = 'load it with "shoal load", or deploy the service again'
    if (state === 'missing') report.warnings.push(`${what} has no backup, and no registry confirms it: ${remedy}`)
    if (state === 'failed') report.errors.push(`${what} was not restored: ${error}; ${remedy}`)
    const status = { loading: 'Loading the image', restored: 'Image restored', missing: '', failed: 'Failed' }[state]
    if (status) onProgress({ id: shownImage(image), status })
  }
  await backend.restoreImages(repository, images, signal, onRestore, (finding) => report.findings.push(finding))
  return report
}
