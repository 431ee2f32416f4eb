import { hostname } from 'node:os'
import { type ApplyRetentionOperation, BackupResult, BackupRetention, BackupShrinkage, BackupSnapshot } from '#proto'
import { notFound, ShoalError } from '../../common/index.js'
import type { Repository, SavedSnapshot } from './repository.js'
import { expiredBackups, shrunkFrom } from './retention.js'

interface CommitContext {
  readonly repository: Repository
  readonly onProgress: (step: string) => void
}

/** A snapshot that has been saved and checked. */
export interface NewBackup {
  readonly saved: SavedSnapshot
  readonly mode: string
  readonly volumes?: readonly string[]
  readonly images?: readonly string[]
  readonly members?: readonly string[]
  readonly stack?: string
  readonly retention: BackupRetention
}

/** An older leader sends only counts, and does not say whether the backup is manual. */
export const retentionOf = (operation: {
  readonly retention: BackupRetention | null
  readonly keep: BackupRetention['keep']
}): BackupRetention => operation.retention ?? BackupRetention.create({ keep: operation.keep, maxShrinkPercent: 100 })

/** Makes a saved snapshot a backup, and removes the backups that expire with it. */
export async function commitBackup(ctx: CommitContext, backup: NewBackup): Promise<BackupResult> {
  const { saved, mode, volumes = [], images = [], members = [], stack = '', retention } = backup
  const { isManual, nodeId, hasHome } = retention
  const about = BackupSnapshot.create({
    sizeBytes: saved.sizeBytes,
    mode,
    hostname: hostname(),
    volumes: [...volumes],
    images: [...images],
    members: [...members],
    stack,
    isManual,
    nodeId,
    hasHome,
  })
  // The pin comes first. After a crash between the two steps, the next backup would be compared with the small one.
  const previous = await pinIfShrunk(ctx, about, retention)
  const committed = await ctx.repository.commit(saved, about)
  return { ...(await removeExpired(ctx, committed, retention, previous)), addedBytes: saved.addedBytes }
}

/** The same for a backup that an older node has committed. It can be repeated. */
export async function applyRetention(ctx: CommitContext, operation: ApplyRetentionOperation): Promise<BackupResult> {
  const { repository } = ctx
  const { snapshotId } = operation
  const retention = operation.retention!
  const made = (await repository.list())?.find((s) => s.id === snapshotId || s.firstId === snapshotId)
  if (!made) throw notFound('noBackup', `backup ${snapshotId} is missing from the target`)
  const { isManual, nodeId, hasHome } = retention
  const classified = await repository.change(made, { isManual, nodeId, hasHome })
  return removeExpired(ctx, classified, retention, await pinIfShrunk(ctx, classified, retention))
}

/** Returns the backup that it has pinned. */
async function pinIfShrunk(
  { repository }: CommitContext,
  added: BackupSnapshot,
  { maxShrinkPercent }: BackupRetention,
): Promise<BackupSnapshot | null> {
  const previous = shrunkFrom(othersThan(added, repository), added, maxShrinkPercent)
  return previous && repository.change(previous, { isPinned: true })
}

/** A failure is only a warning: the new backup is valid either way. */
async function removeExpired(
  { repository, onProgress }: CommitContext,
  added: BackupSnapshot,
  { keep, verifiedId }: BackupRetention,
  pinned: BackupSnapshot | null,
): Promise<BackupResult> {
  onProgress('Applying the retention')
  let warning = ''
  try {
    await repository.forget(expiredBackups(othersThan(added, repository), added, keep, verifiedId).map((s) => s.id))
  } catch (e) {
    warning = `old snapshots were not removed: ${ShoalError.from(e).message}`
  }
  const { sizeBytes, timeMs } = added
  const shrinkage = pinned && BackupShrinkage.create({ previous: pinned, sizeBytes, timeMs })
  return BackupResult.create({ snapshots: [added], warning, shrinkage })
}

const othersThan = (added: BackupSnapshot, repository: Repository): BackupSnapshot[] =>
  repository.ownBackups().filter((s) => s.id !== added.id)
