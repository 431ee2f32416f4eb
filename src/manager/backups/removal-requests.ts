// `shoal backup rm`: chooses the backups, checks that they may go, and stores the run that removes them. Pure.

import { type BackupListing, BackupRepair, type BackupSnapshot, StartedRuns, type StartRemovalRequest } from '#proto'
import { conflict, invalid } from '../../common/index.js'
import { listOf } from '../../common/list-of.js'
import { isDamaged } from '../../common/rules/backup-damage.js'
import { repositoryName } from '../../common/rules/backup-members.js'
import { dumpIn, lastGoodDump } from '../../common/rules/dumps.js'
import { restorableBackupOf, volumeJobId } from '../objects/index.js'
import type { ReadView, Transaction } from '../store/index.js'
import { backupStatus, damageOf } from './damage.js'
import { isShrunken } from './failed-restores.js'
import { findBackup, type ListedBackup, listedBackups, noSuchBackup } from './find-backup.js'
import { activeRun, backupId, jobOf, saveJob, shortId, stateJobId, withRun } from './jobs.js'
import { inProgress, stateInProgress } from './requests.js'
import { isBusy, newRun, type PlanContext, writableTarget } from './schedules.js'
import { activeVerification } from './verifications.js'
import { VolumeCatalog } from './volume-catalog.js'

/** The backups of one request. They are in one repository, since a job has one run at a time. */
interface Removal {
  /** The volume or group; "" for the swarm's state. */
  readonly name: string
  readonly target: string
  readonly backups: readonly BackupSnapshot[]
}

const jobIdOf = (name: string, target: string): string => (name === '' ? stateJobId(target) : volumeJobId(name))
const repositoryOf = ({ backup, listing }: ListedBackup): string => repositoryName(backup, listing.volume)

/**
 * Starts the run that removes backups. It runs on the leader, like a repair, and with `dryRun` it is not stored.
 * `listings` has the backups on all targets.
 */
export function startRemoval(
  tx: Transaction,
  ctx: PlanContext,
  request: StartRemovalRequest,
  listings: readonly BackupListing[],
): StartedRuns {
  const removal = chooseBackups(request, listings)
  const { name, backups } = removal
  const target = writableTarget(tx, removal.target).id
  const job = jobOf(tx, jobIdOf(name, target))
  if (name === '' && activeRun(job)) throw stateInProgress()
  if (name !== '' && isBusy(tx, name)) throw inProgress(name)
  if (activeVerification(job))
    throw conflict('runInProgress', 'these backups are being verified: wait for that, see "shoal backup runs"')
  if (!request.force) requireDispensable(tx, removal, listings)
  const repair = BackupRepair.create({ removedIds: backups.map(backupId) })
  const run = newRun(ctx, tx.get('node', ctx.selfId), { target, repair })
  if (!request.dryRun) saveJob(tx, withRun(job, run))
  return StartedRuns.create({ runs: [{ jobId: job.id, run }] })
}

function chooseBackups(
  { volume, target, snapshots, isAll }: StartRemovalRequest,
  all: readonly BackupListing[],
): Removal {
  if (isAll ? volume === '' || snapshots.length > 0 : snapshots.length === 0)
    throw invalid('noBackupChosen', 'give the IDs of backups, or a volume and --all')
  const listings = all.filter((listing) => [listing.target, ''].includes(target))
  const chosen = isAll ? listedBackups(listings) : snapshots.map((id) => findBackup(listings, { volume, id }))
  // A target that cannot be read may have further backups.
  if (chosen.length === 0 || (isAll && listings.some(({ error }) => error !== '')))
    throw noSuchBackup(listings, { volume, id: '' })
  // A member's listing has the backups of its groups, which also hold other volumes.
  const own = isAll ? chosen.filter((found) => repositoryOf(found) === volume) : chosen
  if (own.length === 0)
    throw conflict(
      'volumeInGroup',
      `the backups of volume ${volume} are those of ${repositoryOf(chosen[0]!)}, with all its members: name that group`,
    )
  const targets = [...new Set(own.map(({ listing }) => listing.target))]
  if (targets.length > 1)
    throw invalid(
      'severalTargets',
      `these backups are on ${listOf(targets)}: remove those of one at a time, with --target`,
    )
  const names = [...new Set(own.map(repositoryOf))]
  if (names.length > 1)
    throw invalid(
      'severalVolumes',
      `these backups are of ${listOf(names.map((name) => name || "the swarm's state"))}: remove those of one at a time`,
    )
  return { name: names[0]!, target: targets[0]!, backups: [...new Set(own.map(({ backup }) => backup))] }
}

/** Checks that a removal takes neither a pinned backup nor a last one. @throws conflict `backupPinned`, `lastBackup`, `lastDump` */
function requireDispensable(view: ReadView, removal: Removal, listings: readonly BackupListing[]): void {
  const { name, backups } = removal
  const pinned = backups.find(({ isPinned }) => isPinned)
  if (pinned) throw conflict('backupPinned', `backup ${shortId(pinned)} is pinned: unpin it, or add --force`)
  const catalog = new VolumeCatalog(view)
  const volumes = name === '' ? [''] : [name, ...new Set(backups.flatMap(({ members }) => members))]
  for (const volume of volumes.filter((volume) => volume === '' || catalog.exists(volume))) {
    const last = lastGoodBackup(view, { ...removal, volume }, listings)
    if (last)
      throw conflict(
        'lastBackup',
        `backup ${shortId(last)} is the last good one of ${volume ? `volume ${volume}, which still exists` : "the swarm's state"}: make a newer one with "shoal backup run${volume && ` ${volume}`}" and keep that, or add --force`,
      )
  }
  if (catalog.exists(name)) requireRemainingDumps(view, removal, listings)
}

/** Checks that each existing service keeps a good dump, if it has one now. @throws conflict `lastDump` */
function requireRemainingDumps(view: ReadView, { name, backups }: Removal, listings: readonly BackupListing[]): void {
  const intact = listedBackups(listings).filter((found) => repositoryOf(found) === name && !isRemoved(view, found))
  for (const service of new Set(backups.flatMap(({ dumps }) => dumps.map((dump) => dump.service)))) {
    const hasGoodDump = ({ backup, listing }: ListedBackup): boolean => {
      const dump = lastGoodDump([backup], service) && dumpIn(backup, service)
      const damage = damageOf(jobOf(view, volumeJobId(name)), listing.target)
      return dump !== undefined && !isDamaged(damage, dump)
    }
    const good = intact.filter(hasGoodDump).map(({ backup }) => backup)
    if (view.byName('service', service) && good.length > 0 && good.every((backup) => backups.includes(backup)))
      throw conflict(
        'lastDump',
        `backup ${shortId(good.at(-1)!)} has the last good dump of service ${service}: make a newer one with "shoal backup run ${name}" and keep that, or add --force`,
      )
  }
}

/** Whether another removal has ended since the backup was listed. */
const isRemoved = (view: ReadView, found: ListedBackup): boolean =>
  jobOf(view, jobIdOf(repositoryOf(found), found.listing.target)).runs.some(
    ({ repair, error }) => !error && repair?.removedIds.includes(backupId(found.backup)),
  )

/** Returns the volume's newest good backup among the removed ones, if no other good one would remain. */
function lastGoodBackup(
  view: ReadView,
  { name, target, backups, volume }: Removal & { readonly volume: string },
  listings: readonly BackupListing[],
): BackupSnapshot | undefined {
  const isGood = (found: ListedBackup): boolean => {
    const { backup, listing } = found
    const job = jobOf(view, jobIdOf(repositoryOf(found), listing.target))
    const damage = damageOf(job, listing.target)
    return (
      !isRemoved(view, found) &&
      backupStatus(damage, backup) !== 'damaged' &&
      !backup.isForRepair &&
      !isShrunken(job, backup)
    )
  }
  const good = listedBackups(listings)
    .filter(
      (found) => repositoryOf(found) === volume || (found.backup.group !== '' && found.backup.members.includes(volume)),
    )
    .filter(isGood)
    .map(({ backup }) => backup)
  const remaining = good.filter((backup) => !backups.includes(backup))
  // Volumes of one name on several nodes share a repository, and each needs a backup of its own.
  const isCovered = (backup: BackupSnapshot): boolean =>
    remaining.some((other) => volume === '' || backup.hasHome || other.hasHome || other.hostname === backup.hostname)
  const known = volume === '' ? null : restorableBackupOf(view, volume)
  const isElsewhere = known !== null && (known.target !== target || (known.group || volume) !== name)
  return isElsewhere ? undefined : good.findLast((backup) => backups.includes(backup) && !isCovered(backup))
}
