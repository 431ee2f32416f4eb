// The checks of what restic finds on the backup target. Pure.
import { type Observations, type RepositoryState, type StoredBackup, type Violation, VOLUMES } from './observations.js'
import { BACKUPS_KEPT } from './stack.js'

type History = Pick<Observations, 'repositories' | 'damages'>

interface Removal {
  /** As it was last seen. */
  readonly backup: StoredBackup
  readonly after: RepositoryState
}

const shortId = ({ id }: StoredBackup): string => id.slice(0, 8)

/** A backup restores unless its repository was damaged after it began. Reports each backup once. */
export function checkSavedBackups({ repositories, damages }: History): Violation[] {
  const failed = new Set<string>()
  return repositories.flatMap(({ volume, atMs, backups }) =>
    backups.flatMap((backup): Violation[] => {
      if (!backup.error || failed.has(backup.id)) return []
      failed.add(backup.id)
      if (damages.some((d) => d.volume === volume && d.atMs >= backup.createdMs && d.atMs <= atMs)) return []
      const message = `backup ${shortId(backup)} of ${volume} was not damaged after it was saved, but ${backup.error}`
      return [{ check: 'backup-saved', atMs, message }]
    }),
  )
}

/** A backup that restores is removed only if as many newer ones restore as the retention keeps. */
export function checkRetention({ repositories, damages }: History): Violation[] {
  return removals(repositories).flatMap(({ backup, after: { volume, atMs, backups } }): Violation[] => {
    const newer = backups.filter((b) => b.isManual === backup.isManual && b.createdMs > backup.createdMs)
    // Damage during the run that made it expire may have come after its check.
    const runMs = newer.map((b) => b.createdMs).sort((a, b) => a - b)[BACKUPS_KEPT - 1] ?? Infinity
    const isUndetectable = damages.some((d) => d.volume === volume && d.atMs >= runMs && d.atMs <= atMs)
    if (backup.error || newer.filter((b) => !b.error || isUndetectable).length >= BACKUPS_KEPT) return []
    const kept = newer.map((b) => `${shortId(b)}${b.error ? ' (does not restore)' : ''}`).join(', ') || 'none'
    const message = `backup ${shortId(backup)} of ${volume} restored, and was removed in favour of ${kept}`
    return [{ check: 'backup-retention', atMs, message }]
  })
}

/** At the end of a run. A retention that removes nothing would pass the other checks. */
export function checkExpiry(repositories: readonly RepositoryState[]): Violation[] {
  return VOLUMES.flatMap((volume): Violation[] => {
    const last = repositories.findLast((state) => state.volume === volume)
    const count = last?.backups.filter((b) => b.isManual && !b.error).length ?? 0
    // The last one that was verified stays too.
    if (!last || count <= BACKUPS_KEPT + 1) return []
    const message = `${volume} has ${count} manual backups that restore, although ${BACKUPS_KEPT} are to be kept`
    return [{ check: 'backup-retention', atMs: last.atMs, message }]
  })
}

/** The backups that have failed to restore at any time. */
export const damagedIds = (repositories: readonly RepositoryState[]): Set<string> =>
  new Set(repositories.flatMap(({ backups }) => backups.filter((b) => b.error).map((b) => b.id)))

export function removals(repositories: readonly RepositoryState[]): Removal[] {
  return repositories.flatMap((after, i) => {
    const before = repositories.findLast((state, j) => j < i && state.volume === after.volume)
    const removed = before?.backups.filter(({ id }) => !after.backups.some((b) => b.id === id)) ?? []
    return removed.map((backup) => ({ backup, after }))
  })
}
