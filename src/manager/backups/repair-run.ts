import type { BackupOperation, BackupRepository, BackupResult, BackupRun } from '#proto'
import { notFound, ShoalError } from '../../common/index.js'
import { damageAt, recordFinding } from './damage.js'
import { jobOf, type Outcome, volumeOfJob } from './jobs.js'
import type { NodeAccess } from './node-client.js'
import { listAndRecord } from './restorable.js'
import { accessOf, findTarget, imageRepository, stateRepository, volumeRepository } from './targets.js'

const LOST_REMEDY =
  'if you have a copy of the lost files, put them back now: later backups delete the data that is left'

/** Carries out a removal of backups, or a repair: of a volume's repository, or of those of the swarm's state and the images. */
export async function runRepair(
  { store, clock }: NodeAccess,
  jobId: string,
  run: BackupRun,
  call: (operation: Partial<BackupOperation>) => Promise<BackupResult>,
): Promise<Outcome> {
  const access = accessOf(store.view(), findTarget(store.view(), run.target))
  const { lastBackup, restorable } = jobOf(store.view(), jobId)
  const volume = volumeOfJob(jobId)
  const hasBackup =
    lastBackup?.target === run.target ||
    restorable.some(({ target, group }) => target === run.target && [volume, ''].includes(group))
  const own = volume === null ? stateRepository(access, '') : volumeRepository(access, volume)
  const recordListing = async (): Promise<unknown> =>
    volume !== null &&
    listAndRecord({ store, clock }, { name: volume, target: run.target }, () =>
      call({ id: `${run.id}-list`, repository: own, list: {} }),
    )
  if (run.repair?.removedIds.length) {
    // A removal that fails may have removed some of the backups.
    await call({ id: run.id, repository: own, repair: run.repair }).finally(recordListing)
    return {}
  }
  const repair = async (id: string, repository: BackupRepository, isExpected: boolean): Promise<BackupResult> => {
    const { url } = repository
    const result = await call({ id, repository, repair: run.repair })
    if (!result.isMissing || !(isExpected || damageAt(store.view(), url))) return result
    await store.update((tx) => recordFinding(tx, { url, damage: null, hasReadData: true }, clock.now()))
    return {
      ...result,
      isMissing: false,
      dataWarnings: [`all backups at ${url} have disappeared`],
      warning: LOST_REMEDY,
    }
  }
  const { isMissing, dataWarnings, warning } = await repair(run.id, own, hasBackup)
  if (isMissing) throw notFound('noRepository', `there are no backups at ${own.url}: see "shoal backup ls"`)
  if (volume !== null) {
    await recordListing()
    return { dataWarnings, warning }
  }

  const images = await repair(`${run.id}-images`, imageRepository(access), Boolean(lastBackup?.imageCount)).catch(
    (e: unknown) => {
      const { kind, code, message } = ShoalError.from(e)
      throw new ShoalError(kind, code, [...dataWarnings, `images: ${message}`].join('; '))
    },
  )
  return {
    dataWarnings: [...dataWarnings, ...images.dataWarnings.map((text) => `images: ${text}`)],
    warning: warning || images.warning,
  }
}
