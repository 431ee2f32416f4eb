import { type BackupRepository, type BackupSnapshot, StartedRuns, type StartVerificationRequest } from '#proto'
import { invalid, notFound } from '../../common/index.js'
import { memberIn, repositoryName } from '../../common/rules/backup-members.js'
import { lastBackupOf, lookUp, volumeJobId } from '../objects/index.js'
import type { ReadView, Store } from '../store/index.js'
import type { BackupLister } from './group-backups.js'
import { chooseSnapshot, jobOf, stateJobId, volumeOfJob } from './jobs.js'
import { checkVolumeName, sourceTarget } from './requests.js'
import type { PlanContext } from './schedules.js'
import { accessOf, findTarget, stateRepository } from './targets.js'
import { activeVerification, beginVerification } from './verifications.js'

/** What a request for verifications needs of the leader. */
export interface VerificationRequestModules {
  readonly store: Store
  readonly context: () => PlanContext
  readonly list: (repository: BackupRepository) => Promise<readonly BackupSnapshot[]>
  /** Also those of the volume's groups. */
  readonly backups: BackupLister
}

interface Wanted {
  readonly jobId: string
  readonly target: string
  /** Null: the latest. */
  readonly snapshot: BackupSnapshot | null
}

/** `backup verify`. A backup that does not exist is refused here, and so is not recorded as a failed verification. */
export async function startVerification(
  modules: VerificationRequestModules,
  request: StartVerificationRequest,
): Promise<StartedRuns> {
  const { store } = modules
  const volumes = [...new Set(request.volumes)]
  if (request.atMs !== 0 && request.snapshot !== '')
    throw invalid('conflictingOptions', 'give either a time or a snapshot')
  if ((request.atMs !== 0 || request.snapshot !== '') && volumes.length !== 1)
    throw invalid('noVolume', '--at and --snapshot need the name of one volume')
  const nodeId = request.node === '' ? '' : lookUp(store.view(), 'node', request.node).id
  const wanted = volumes.length === 0 ? await allBackups(modules, request.target) : []
  for (const volume of volumes) {
    const backup = await backupOf(modules, volume, request)
    if (!wanted.some(({ jobId }) => jobId === backup.jobId)) wanted.push(backup)
  }

  return store.update((tx) => {
    const runs = wanted.map(({ jobId, target, snapshot }) => {
      const active = activeVerification(jobOf(tx, jobId))
      if (active?.target === target && !active.snapshot && !snapshot && [active.nodeId, ''].includes(nodeId))
        return { jobId, run: active }
      // Only managers get the passwords of the state and the images.
      const node = volumeOfJob(jobId) === null ? null : tx.get('node', nodeId)
      return { jobId, run: beginVerification(tx, modules.context(), jobId, node, { target, snapshot }) }
    })
    return StartedRuns.create({ runs })
  })
}

async function backupOf(
  { store, backups }: VerificationRequestModules,
  volume: string,
  { target: name, atMs, snapshot: id }: StartVerificationRequest,
): Promise<Wanted> {
  checkVolumeName(volume)
  const target = sourceTarget(store.view(), volume, name)
  const latestLike = (backup: BackupSnapshot | null): Wanted => ({
    jobId: volumeJobId(repositoryName(backup, volume)),
    target: target.id,
    snapshot: null,
  })
  const isLatest = atMs === 0 && id === ''
  // If this backup has disappeared from the target, the verification has to fail.
  const last = lastBackupOf(store.view(), volume)
  if (isLatest && last?.target === target.id) {
    const wanted = latestLike(last.snapshot)
    // The later backups of a group that it has left do not have it.
    return jobOf(store.view(), wanted.jobId).lastBackup?.id === last.id
      ? wanted
      : { ...wanted, snapshot: last.snapshot }
  }
  const all = await backups(target, volume)
  const snapshot = chooseSnapshot(all, { atMs, id }, `volume ${volume} on target ${target.id}`)
  return { ...latestLike(snapshot), snapshot: isLatest && memberIn(snapshot, volume) === '' ? null : snapshot }
}

/** The last backups of all jobs. If there are none, the target may have those of another cluster. */
async function allBackups({ store, list }: VerificationRequestModules, name: string): Promise<Wanted[]> {
  const target = findTarget(store.view(), name)
  const own = lastBackups(store.view()).filter((wanted) => name === '' || wanted.target === name)
  if (own.length > 0) return own
  const state = (await list(stateRepository(accessOf(store.view(), target), ''))).at(-1)
  if (!state) throw notFound('noBackup', `there are no backups on target ${target.id}: run "shoal backup run"`)
  for (const volume of state.volumes) checkVolumeName(volume)
  const jobIds = [...state.volumes.map(volumeJobId), stateJobId(target.id)]
  return jobIds.map((jobId) => ({ jobId, target: target.id, snapshot: null }))
}

/** Each target that has a volume's backup also needs the swarm's state. */
function lastBackups(view: ReadView): Wanted[] {
  const targets = new Map<string, string>()
  const jobs = view.list('backupJob').flatMap(({ id, lastBackup }) => (lastBackup ? [{ id, lastBackup }] : []))
  for (const { id, lastBackup } of jobs) {
    const volume = volumeOfJob(id)
    if (volume !== null && lastBackupOf(view, volume)?.id === lastBackup.id) targets.set(id, lastBackup.target)
  }
  for (const { lastBackup } of jobs) targets.set(stateJobId(lastBackup.target), lastBackup.target)
  return [...targets].map(([jobId, target]) => ({ jobId, target, snapshot: null }))
}
