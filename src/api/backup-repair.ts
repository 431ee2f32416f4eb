import { BackupRepair, JobResult, StartBackupRequest, type StartedRun, type StartedRuns } from '#proto'
import { ShoalError, unavailable } from '../common/index.js'
import { damageText } from '../common/rules/backup-damage.js'
import { type BackupApi, needsNewBackup, repairRemedy, volumeOfJob } from '../manager/index.js'
import { followRuns, nameOf, type RunFollower } from './backup-progress.js'

interface RepairFollower extends RunFollower {
  readonly backups: Pick<BackupApi, 'status' | 'startBackup' | 'startRepair'>
}

/**
 * The error code for a volume that was removed. It does not fail a repair, since such a volume has no data to store
 * again.
 */
const VOLUME_REMOVED = 'volumeNotFound'

/**
 * Follows repairs, and backs up the volumes whose repositories still lack data. That can make earlier backups complete
 * again, so damaged ones are removed only afterwards. A failure in one repository does not stop the others.
 *
 * @throws unavailable `runFailed`, with a line for each failure and for each repository that is still damaged
 */
export async function followRepairs(
  follower: RepairFollower,
  started: readonly StartedRun[],
  { backsUp, removesDamaged }: { readonly backsUp: boolean; readonly removesDamaged: boolean },
): Promise<void> {
  const { backups, onProgress, signal } = follower
  const errors: string[] = []
  /** Returns the code of the error, or "". */
  const follow = async (starting: Promise<Pick<StartedRuns, 'runs'>>): Promise<string> => {
    try {
      await followRuns(follower, (await starting).runs)
      return ''
    } catch (e) {
      signal.throwIfAborted()
      const { code, message } = ShoalError.from(e)
      if (code !== VOLUME_REMOVED) errors.push(message)
      return code
    }
  }
  await follow(Promise.resolve({ runs: [...started] }))

  for (const { jobId, run: begun } of started) {
    const { id, target } = begun!
    const volume = volumeOfJob(jobId)
    const volumes = volume === null ? [] : [volume]
    const job = async () => (await backups.status()).jobs.find((other) => other.id === jobId)
    const damage = async () => (await job())?.damage.filter((entry) => entry.target === target) ?? []
    const run = (await job())?.runs.find((other) => other.id === id)
    if (run?.result !== JobResult.RUN_COMPLETE) continue
    const lacksData = run.warning !== '' || (await damage()).length > 0
    if (backsUp && volume !== null && needsNewBackup(run) && lacksData) {
      const code = await follow(backups.startBackup(StartBackupRequest.create({ volumes, target, isForRepair: true })))
      const last = (await job())?.runs.at(-1)
      if (code !== VOLUME_REMOVED && (last?.id === id || last?.result !== JobResult.RUN_COMPLETE)) {
        errors.push(`${volume}: the missing data was not stored again: fix the cause, or use --no-backup`)
        continue
      }
    }
    if (removesDamaged && (await damage()).length > 0) {
      const repair = BackupRepair.create({ removesDamaged })
      await follow(backups.startRepair({ volumes, includesState: volume === null, target, repair }))
    }
    const left = await damage()
    for (const entry of left)
      errors.push(
        `${entry.isImages ? 'images' : nameOf(jobId)}: ${damageText(entry)}; ${repairRemedy(jobId, entry).remedy}`,
      )
    if (run.warning !== '') errors.push(`${nameOf(jobId)}: earlier backups on ${target} are lost`)
    else if (left.length === 0)
      onProgress({ status: `${nameOf(jobId)}: ${needsNewBackup(run) ? 'Repaired' : 'No damage found'} on ${target}` })
  }
  if (errors.length > 0) throw unavailable('runFailed', errors.join('\n'))
}
