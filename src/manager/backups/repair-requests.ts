import { type BackupJob, BackupRepair, StartedRuns, type StartRepairRequest } from '#proto'
import { notFound } from '../../common/index.js'
import { volumeJobId } from '../objects/index.js'
import type { ReadView, Transaction } from '../store/index.js'
import { homeName } from '../volume-model/index.js'
import { groupsOf } from './group-backups.js'
import { activeRun, jobOf, saveJob, stateJobId, volumeOfJob, withRun } from './jobs.js'
import { checkVolumeName, inProgress, stateInProgress } from './requests.js'
import { isBusy, newRun, type PlanContext, writableTarget } from './schedules.js'

/** `backup repair`. The runs are on the leader, so that they need neither the volume nor its node. Pure. */
export function startRepair(tx: Transaction, ctx: PlanContext, request: StartRepairRequest): StartedRuns {
  const repair = request.repair ?? BackupRepair.create()
  const runs = [...chooseRepositories(tx, request)].map(([jobId, target]) => {
    const [job, volume] = [jobOf(tx, jobId), volumeOfJob(jobId)]
    if (volume === null && activeRun(job)) throw stateInProgress()
    if (volume !== null && isBusy(tx, volume)) throw inProgress(volume)
    const run = newRun(ctx, tx.get('node', ctx.selfId), { target, repair })
    saveJob(tx, withRun(job, run))
    return { jobId, run }
  })
  return StartedRuns.create({ runs })
}

/** From the IDs of jobs to targets. */
function chooseRepositories(
  view: ReadView,
  { volumes, includesState, target }: StartRepairRequest,
): Map<string, string> {
  const defaultTarget = writableTarget(view, target).id
  const isWanted = (id: string): boolean =>
    [id, ''].includes(target) && view.get('backupTarget', id)?.isReadOnly === false
  const chosen = new Map<string, string>()
  const add = ({ id, damage, lastBackup }: BackupJob): boolean => {
    const found = [...damage, lastBackup].flatMap((entry) => entry?.target ?? []).find(isWanted)
    if (found) chosen.set(id, found)
    return found !== undefined
  }
  if (volumes.length === 0 && !includesState) for (const job of view.list('backupJob')) add(job)
  for (const volume of volumes) {
    checkVolumeName(volume)
    const jobs = [volume, ...groupsOf(view, volume)].map((name) => jobOf(view, volumeJobId(name)))
    if (jobs.filter(add).length > 0) continue
    if (target === '')
      throw notFound('noBackup', `this swarm has made no backup of volume ${volume}: check the name, or give --target`)
    chosen.set(volumeJobId(homeName(view, volume)), defaultTarget)
  }
  if (volumes.length === 0 || includesState)
    for (const { id } of view.list('backupTarget')) if (isWanted(id)) chosen.set(stateJobId(id), id)
  return chosen
}
