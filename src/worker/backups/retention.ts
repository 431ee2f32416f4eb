import type { BackupRetention, BackupSnapshot } from '#proto'
import { sequenceOf } from '../../common/rules/backup-sequence.js'

type Keep = BackupRetention['keep']

/** How many manual backups are kept, whatever their dates, if `keep` has no count for `manual`. */
export const MANUAL_KEPT_DEFAULT = 10

const HOUR_MS = 3_600_000
const DAY_MS = 24 * HOUR_MS

/** For each period, a value that the backups of one such period share. In UTC, so that it is the same on all nodes. */
const PERIODS: Readonly<Record<string, (backup: BackupSnapshot) => string | number>> = {
  last: ({ id }) => id,
  hourly: ({ timeMs }) => Math.floor(timeMs / HOUR_MS),
  daily: ({ timeMs }) => Math.floor(timeMs / DAY_MS),
  // Weeks begin on Monday, and 1 January 1970 was a Thursday.
  weekly: ({ timeMs }) => Math.floor((timeMs / DAY_MS + 3) / 7),
  monthly: ({ timeMs }) => new Date(timeMs).toISOString().slice(0, 7),
  yearly: ({ timeMs }) => new Date(timeMs).getUTCFullYear(),
}

/**
 * The backups that expire because `added` was made. Only those of the same volume and the same kind, manual or
 * scheduled, are counted, and pinned ones are not. Periods count as in `restic forget`: the newest backup of each of the
 * last N periods that have one is kept. Those of repairs get only the places that manual backups leave free. Pure.
 *
 * @param others the repository's other backups, oldest first
 * @param keptIds backups that are counted, but stay
 */
export function expiredBackups(
  others: readonly BackupSnapshot[],
  added: BackupSnapshot,
  keep: Keep,
  ...keptIds: readonly string[]
): BackupSnapshot[] {
  const counts = added.isManual ? countsForManual(keep) : keep
  const periods = Object.entries(PERIODS).filter(([name]) => (counts[name] ?? 0) > 0)
  if (periods.length === 0) return []
  const unpinned = others.filter((s) => !s.isPinned && isOfSameVolume(s, added))
  const counted = unpinned.filter((s) => !s.isForRepair && s.isManual === added.isManual)
  // An older node's backup has no sequence, so a wrong clock may put it before others. It displaces none of those.
  const newestFirst = [added, ...counted.filter((s) => sequenceOf(s) <= sequenceOf(added)).reverse()]
  const kept = new Set<BackupSnapshot>()
  for (const [name, periodOf] of periods) {
    const seen = new Set<string | number>()
    const newestOfEach = newestFirst.filter((s) => !seen.has(periodOf(s)) && seen.add(periodOf(s)))
    for (const backup of newestOfEach.slice(0, counts[name])) kept.add(backup)
  }
  const ofRepairs = added.isManual ? unpinned.filter((s) => s.isForRepair).reverse() : []
  const outdated = ofRepairs.slice(Math.max(0, (counts.last ?? 0) - kept.size))
  // The last backup of a former member stays, as that of a removed volume does.
  const all =
    added.mode === 'swarm' ? [] : [...others, added].sort((a, b) => Number(b.isForRepair) - Number(a.isForRepair))
  for (const last of new Map(all.flatMap((s) => s.members.map((name) => [name, s] as const))).values()) kept.add(last)
  return [...newestFirst, ...outdated].filter((s) => !kept.has(s) && !keptIds.includes(s.firstId || s.id))
}

/** Several manual backups on one day are usual before a repair, when the later ones may have the damage. */
function countsForManual(keep: Keep): Keep {
  if (Object.keys(keep).length === 0) return keep
  return { ...keep, last: keep.manual ?? Math.max(keep.last ?? 0, MANUAL_KEPT_DEFAULT) }
}

/**
 * The backup before `added`, if `added` is smaller by more than the limit; else null. Pure.
 *
 * @param others oldest first
 */
export function shrunkFrom(
  others: readonly BackupSnapshot[],
  added: BackupSnapshot,
  maxShrinkPercent: number,
): BackupSnapshot | null {
  // The size of a dump says nothing about the size of the files.
  const isDump = ({ mode }: BackupSnapshot): boolean => mode === 'command'
  const previous = others.findLast((s) => !s.isForRepair && isOfSameVolume(s, added) && isDump(s) === isDump(added))
  // A group is smaller without a member that has left it.
  if (!previous || previous.members.some((name) => !added.members.includes(name))) return null
  return exceedsShrinkLimit(previous, added, maxShrinkPercent) ? previous : null
}

type Sized = Pick<BackupSnapshot, 'sizeBytes'>

/** Whether a backup or dump is smaller than an earlier one by more than the limit. */
export const exceedsShrinkLimit = (previous: Sized, added: Sized, maxShrinkPercent: number): boolean =>
  added.sizeBytes * 100 < previous.sizeBytes * (100 - maxShrinkPercent)

/** Volumes of one name share a repository. One with a home is the same on whichever node; others belong to their node. */
function isOfSameVolume(old: BackupSnapshot, added: BackupSnapshot): boolean {
  if (added.mode === 'swarm' || (old.hasHome && added.hasHome)) return true
  return old.nodeId !== '' && added.nodeId !== '' ? old.nodeId === added.nodeId : old.hostname === added.hostname
}
