// The checks of rows, files and backups. Pure.
import {
  type Contents,
  type Interval,
  isDurable,
  type JournalEntry,
  type Listing,
  type Observations,
  timeOfDay,
  type Violation,
} from './observations.js'

type History = Pick<Observations, 'writes' | 'restores'>

const sample = (ids: readonly number[]): string => `${ids.slice(0, 5).join(', ')}${ids.length > 5 ? ', ...' : ''}`

/** Each read has all that was acknowledged before it, except what a restore has removed. Reports each volume once. */
export function checkReads(history: History & Pick<Observations, 'reads'>): Violation[] {
  return [...new Set(history.reads.map((read) => read.volume))].flatMap((volume): Violation[] => {
    for (const read of history.reads.filter((r) => r.volume === volume)) {
      const defect = defectOf(history, volume, read)
      if (defect) return [{ check: 'data', atMs: read.endedMs, message: `${volume} ${defect}` }]
    }
    return []
  })
}

/** From a successful restore until the next one, the volume has the backup's data and only later writes. */
export function checkRestores({ writes, restores, reads }: History & Pick<Observations, 'reads'>): Violation[] {
  return restores
    .filter((restore) => restore.hasSucceeded)
    .flatMap((restore): Violation[] => {
      const { volume, beganMs, endedMs } = restore
      // Of two commands that overlap, either may have had the last effect.
      const nextMs =
        restores.find((r) => r !== restore && r.volume === volume && r.endedMs > beganMs)?.beganMs ?? Infinity
      const saved = new Set(restore.ids)
      const discarded = writes.filter((w) => isDurable(w) && w.endedMs < beganMs && !saved.has(w.id))
      for (const read of reads.filter((r) => r.volume === volume && r.beganMs > endedMs && r.endedMs < nextMs)) {
        const found = new Set(read.ids)
        const missing = restore.ids.filter((id) => !found.has(id))
        const surplus = discarded.map((w) => w.id).filter((id) => found.has(id))
        if (missing.length + surplus.length === 0) continue
        const message = `${volume} is not as in the backup that was restored at ${timeOfDay(beganMs)}: it lacks [${sample(missing)}] and still has [${sample(surplus)}]`
        return [{ check: 'command-effect', atMs: read.endedMs, message }]
      }
      return []
    })
}

/** Each backup restores to the volume's state at one moment, which is not before the time that it is listed with. */
export function checkBackups(history: History & Pick<Observations, 'backups'>): Violation[] {
  const began = new Map(history.writes.map((write) => [write.id, write.beganMs]))
  return history.backups.flatMap(({ volume, id, createdMs, result }): Violation[] => {
    const violation = (defect: string): Violation[] => [
      { check: 'backup-restores', atMs: createdMs, message: `backup ${id.slice(0, 8)} of ${volume} ${defect}` },
    ]
    if ('error' in result) return violation(`cannot be restored: ${result.error}`)
    const atMs = result.ids.reduce((latest, saved) => Math.max(latest, began.get(saved) ?? 0), createdMs)
    const defect = defectOf(history, volume, { ...result, beganMs: atMs, endedMs: atMs })
    return defect ? violation(defect) : []
  })
}

/** Once a backup is listed, every later listing has it or a newer one, unless it was damaged. */
export function checkNewestBackup(
  listings: readonly Listing[],
  damagedIds: ReadonlySet<string> = new Set(),
): Violation[] {
  const newestMs = (listing: Listing): number => Math.max(0, ...listing.backups.map((b) => b.createdMs))
  const intact = listings.map((l) => ({ ...l, backups: l.backups.filter(({ id }) => !damagedIds.has(id)) }))
  return listings.flatMap((listing): Violation[] => {
    const { volume, beganMs, endedMs } = listing
    const earlier = intact.find((l) => l.volume === volume && l.endedMs < beganMs && newestMs(l) > newestMs(listing))
    if (!earlier) return []
    const message = `the backup of ${volume} of ${timeOfDay(newestMs(earlier))} is gone, and there is no newer one`
    return [{ check: 'newest-backup', atMs: endedMs, message }]
  })
}

/** No container writes to the volume again after another one has. */
export function checkSingleWriter(volume: string, journal: readonly JournalEntry[]): Violation[] {
  const seen = new Set<string>()
  for (const [i, { container, atMs }] of journal.entries()) {
    const previous = journal[i - 1]?.container
    if (container !== previous && seen.has(container))
      return [
        { check: 'single-writer', atMs, message: `containers ${container} and ${previous} both write to ${volume}` },
      ]
    seen.add(container)
  }
  return []
}

/** What is wrong with contents that the volume had at some moment of the interval; null if nothing is. */
function defectOf({ writes, restores }: History, volume: string, state: Contents & Interval): string | null {
  if (state.damaged.length > 0) return `has wrong content in ${sample(state.damaged)}`
  const found = new Set(state.ids)
  const earlier = restores.filter((r) => r.volume === volume && r.beganMs < state.endedMs)
  const lost = writes
    .filter((w) => w.volume === volume && isDurable(w) && w.endedMs < state.beganMs && !found.has(w.id))
    .filter((w) => !earlier.some((restore) => w.beganMs < restore.endedMs && !restore.ids.includes(w.id)))
  if (lost.length === 0) return null
  return `lacks ${lost.length} acknowledged writes (${sample(lost.map((w) => w.id))}), the first of ${timeOfDay(lost[0]!.endedMs)}`
}
