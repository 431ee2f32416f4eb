import type { BackupJob } from '#proto'
import { partlyLoadedCopyId } from '../objects/index.js'
import { activeRun } from './jobs.js'

/** The copies of the job's volume that a restore command has yet to fill, or has failed to fill. */
export function unloadedCopyIds(job: BackupJob): string[] {
  const run = activeRun(job)
  return [run?.restore?.isEmptied ? run.id : '', partlyLoadedCopyId(job)].filter((id) => id !== '')
}
