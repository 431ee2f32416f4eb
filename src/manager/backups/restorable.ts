// Keeps `BackupJob.restorable` in line with what repositories have (docs/internals/volume-backups.md).

import type { BackupJob, BackupSnapshot, RestorableBackup } from '#proto'
import { ShoalError, timeText } from '../../common/index.js'
import { isDamaged } from '../../common/rules/backup-damage.js'
import { remedy, step } from '../../common/rules/remedy.js'
import { equal, lastBackupOf, restorableEntries, volumeJobId } from '../objects/index.js'
import type { Problem, ProblemRule } from '../problems/contract.js'
import type { ReadView } from '../store/index.js'
import { homeName } from '../volume-model/index.js'
import { damageOf } from './damage.js'
import { backedUpMembers, fromRepository } from './group-backups.js'
import { backupId, jobOf, saveJob, volumeOfJob } from './jobs.js'
import type { NodeAccess } from './node-client.js'
import { VolumeCatalog } from './volume-catalog.js'

/** The repository of a volume or group on a target. */
interface RepositoryName {
  readonly name: string
  readonly target: string
}

/** Lists a repository's backups, oldest first, and stores for each of its volumes the newest that is not damaged. */
export async function listAndRecord(
  { store, clock }: Pick<NodeAccess, 'store' | 'clock'>,
  repository: RepositoryName,
  list: () => Promise<{ readonly snapshots: readonly BackupSnapshot[] }>,
): Promise<BackupSnapshot[]> {
  const lastRunId = (view: ReadView): string | undefined => jobOf(view, volumeJobId(repository.name)).lastBackup?.id
  const runIdBefore = lastRunId(store.view())
  const { snapshots } = await list()
  const backups = fromRepository(store.view(), repository.name, snapshots, clock.now())
  // The listing may lack a backup that has ended meanwhile.
  const changed = (view: ReadView): BackupJob[] =>
    lastRunId(view) === runIdBefore ? changedJobs(view, repository, backups, clock.now()) : []
  if (changed(store.view()).length === 0) return backups
  try {
    await store.update((tx) => {
      for (const job of changed(tx)) saveJob(tx, job)
    })
  } catch (e) {
    // Backups can be listed and read while a manager's disk is full. The next listing stores the change.
    if (ShoalError.from(e).code !== 'diskFull') throw e
  }
  return backups
}

/** The jobs whose entry for the repository differs from its listing, with the new entry. Pure. */
function changedJobs(
  view: ReadView,
  { name, target }: RepositoryName,
  backups: readonly BackupSnapshot[],
  nowMs: number,
): BackupJob[] {
  const damage = damageOf(jobOf(view, volumeJobId(name)), target)
  if (damage?.needsCheck) return []
  const intact = backups.filter((backup) => !isDamaged(damage, backup))
  return [name, ...backedUpMembers(view, name)].flatMap((volume) => {
    const job = jobOf(view, volumeJobId(volume))
    const own = intact.filter(({ members }) => volume === name || members.includes(volume))
    const entries = restorableEntries(job)
    const restorable = entries.map((entry) =>
      entry.target === target && (entry.group || volume) === name ? withNewest(entry, own, nowMs) : entry,
    )
    return equal(restorable, entries) ? [] : { ...job, restorable }
  })
}

function withNewest(entry: RestorableBackup, intact: readonly BackupSnapshot[], nowMs: number): RestorableBackup {
  const known = entry.snapshot!
  // Other nodes' volumes of the same name share the repository.
  const own = intact.filter(({ hasHome, hostname }) => hasHome || hostname === known.hostname)
  const snapshot = own.findLast(({ isForRepair }) => !isForRepair) ?? own.at(-1)
  if (!snapshot) return { ...entry, lostMs: entry.lostMs || nowMs }
  if (backupId(snapshot) === backupId(known)) return { ...entry, lostMs: 0 }
  return { ...entry, snapshot, savedMs: Math.min(snapshot.timeMs, nowMs), lostMs: 0 }
}

/** Volumes that have no backup left where their last one was saved. Damage is a problem of its own. */
export const lostBackupProblems: ProblemRule = (view) =>
  view.list('backupJob').flatMap((job): Problem[] => {
    const name = volumeOfJob(job.id)
    if (name === null || homeName(view, name) !== name) return []
    const last = lastBackupOf(view, name)
    const entry = job.restorable.find(({ target, group }) => target === last?.target && group === last.snapshot?.group)
    if (!entry?.lostMs || damageOf(job, entry.target) || !new VolumeCatalog(view).exists(name)) return []
    return [
      {
        kind: 'backup_lost',
        subject: { type: 'volume', name },
        sinceMs: entry.lostMs,
        cause: `has no backup left on ${entry.target} (the last was of ${timeText(entry.snapshot!.timeMs)})`,
        ...remedy(
          step`if you have a copy of the lost files, put them back, then: shoal backup repair ${name}`,
          step`otherwise: shoal backup run --target ${entry.target} ${name}`,
        ),
      },
    ]
  })
