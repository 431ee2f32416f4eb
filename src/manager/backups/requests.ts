import {
  type BackupSnapshot,
  type BackupTarget,
  type Node,
  NodeState,
  RestoredMember,
  RestoreSource,
  type StartBackupRequest,
  type StartedRun,
  StartedRuns,
  type StartRestoreRequest,
  type UpdateBackupTargetRequest,
} from '#proto'
import { conflict, invalid, notFound, ShoalError, timeText } from '../../common/index.js'
import { listOf } from '../../common/list-of.js'
import { printable } from '../../common/printable.js'
import { damageText, isDamaged } from '../../common/rules/backup-damage.js'
import { repositoryName } from '../../common/rules/backup-members.js'
import { isGroup } from '../../common/rules/volume-kind.js'
import { afterMaintenance } from '../derived-state/index.js'
import { hostnameOf, lastBackupOf, lookUp, millis, restorableBackupOf, volumeJobId } from '../objects/index.js'
import { requestRestore } from '../releases/index.js'
import type { ReadView, Transaction } from '../store/index.js'
import {
  findVolume,
  homeName,
  requireHomeAllowed,
  requireNoMove,
  requireSizeSupport,
  requireVolumeNode,
  volumeObject,
} from '../volume-model/index.js'
import { commandAmbiguity, RESTORE_COMMAND_LABEL } from './command-service.js'
import { confirmLabels } from './confirmation.js'
import { damageOf } from './damage.js'
import { isPartlyLoaded, isShrunken, outstandingRestore, withRepairedCopy } from './failed-restores.js'
import {
  groupWarnings,
  isDump,
  mapToNewGroup,
  mapToOtherGroup,
  memberWarnings,
  otherMembers,
  requireOthersKept,
} from './group-restores.js'
import {
  activeRun,
  backupId,
  endRun,
  isOnNode,
  isRestoreSource,
  jobOf,
  restoreSources,
  saveJob,
  shortId,
  stateJobId,
  updateRun,
  volumeOfJob,
  withRun,
} from './jobs.js'
import { misdatedWarnings } from './order.js'
import type { Policy } from './policy.js'
import { replicaVolumes, replicaWithLaterBackup, restoreFromReplica } from './replicas.js'
import { checkRestorePlacement } from './restore-placement.js'
import { beginBackup, isBusy, newRun, type PlanContext, requireComplete, writableTarget } from './schedules.js'
import { shrinkageText } from './shrinkage.js'
import { findTarget, isVolumeName } from './targets.js'
import { cancelVerification, forgetVerifications } from './verifications.js'
import { requireBackupNode, VolumeCatalog } from './volume-catalog.js'

/** The name becomes part of a repository's path. */
export function checkVolumeName(name: string): void {
  if (!isVolumeName(name))
    throw invalid(
      'badVolumeName',
      `invalid volume name "${printable(name, 80)}": use 2 to 255 of a-z, A-Z, 0-9, _, . and -`,
    )
}

export const inProgress = (volume: string): ShoalError =>
  conflict(
    'runInProgress',
    `a backup or restore of volume ${volume} is in progress: wait for it, or run "shoal backup cancel ${volume}"`,
  )

/** The field lets the caller wait: the state is saved within seconds. */
export const stateInProgress = (): ShoalError =>
  conflict('runInProgress', "the swarm's state is being saved: try again in a moment", { isState: true })

/** `backup run`. Without any volume, it saves the swarm's state alone. Pure. */
export function startBackup(tx: Transaction, ctx: PlanContext, given: StartBackupRequest): StartedRuns {
  const request = { ...given, volumes: given.volumes.map((name) => homeName(tx, name)) }
  const catalog = new VolumeCatalog(tx)
  const { removeLocks, includesAllImages } = request
  if (request.node !== '' && request.volumes.length === 0)
    throw invalid('noVolume', '--node needs the name of a volume')
  if (request.resume && request.volumes.length === 0) throw invalid('noVolume', '--resume needs the name of a volume')
  const node = request.node === '' ? null : lookUp(tx, 'node', request.node)
  const isNamed = request.volumes.length > 0
  for (const volume of request.volumes) {
    const [nodeId, ...others] = node ? [node.id] : catalog.dataNodes(volume)
    if (nodeId && others.length === 0) confirmLabels(tx, volume, nodeId)
  }
  const replicasOf = (name: string): string[] => {
    if (isNamed && !request.isWholeStack) return []
    const replicas = replicaVolumes(catalog.index, name)
    // The caller's rights were checked only for the volumes in the request.
    return isNamed && replicas.some((v) => catalog.exists(v) && !request.volumes.includes(v)) ? [] : replicas
  }
  const isFirstReplica = (name: string): boolean => (replicasOf(name).find((v) => catalog.exists(v)) ?? name) === name
  const isForced = request.force
  const volumes = isNamed
    ? [...new Set(request.volumes)]
    : catalog.names().filter((name) => catalog.hasBackupLabels(name) || findVolume(tx, name))
  const runs: StartedRun[] = volumes.filter(isFirstReplica).map((volume) => {
    checkVolumeName(volume)
    const jobId = volumeJobId(volume)
    const target = writableTarget(tx, request.target || policyOf(catalog, volume, ctx.nowMs).target)
    if (!catalog.exists(volume))
      throw notFound('volumeNotFound', `no node has a volume named ${volume}: see "shoal volume ls --cluster"`)
    const group = [volume, ...replicasOf(volume)]
    for (const name of group) {
      const waiting = activeRun(jobOf(tx, volumeJobId(name)))
      if (!waiting?.waitingFor || waiting.target !== target.id || (node && node.id !== waiting.nodeId)) continue
      // One that waits has read nothing yet, so it serves this request too.
      const run = updateRun(tx, volumeJobId(name), waiting.id, {
        isForced: isForced || waiting.isForced,
        removeLocks: removeLocks || waiting.removeLocks,
        includesAllImages: includesAllImages || waiting.includesAllImages,
      })
      return { jobId: volumeJobId(name), run }
    }
    // A backup that is in progress may have begun before the writes that the caller wants saved.
    for (const name of group) if (isBusy(tx, name)) throw inProgress(name)
    if (request.resume) saveJob(tx, withRepairedCopy(tx, volume, jobOf(tx, jobId)))
    // Among all volumes, its run fails and the others go on.
    const isChosen = isNamed && group.length === 1
    if (isChosen) requireComplete(tx, volume)
    return beginBackup(tx, catalog, ctx, {
      volume,
      node,
      isNamed: isChosen,
      target: target.id,
      removeLocks,
      includesAllImages,
      isForced,
      isForRepair: request.isForRepair,
    })
  })
  if (runs.length > 0) return StartedRuns.create({ runs })

  const job = jobOf(tx, stateJobId(writableTarget(tx, request.target).id))
  if (activeRun(job)) throw stateInProgress()
  const run = newRun(ctx, tx.get('node', ctx.selfId), {
    target: writableTarget(tx, request.target).id,
    removeLocks,
    includesAllImages,
  })
  saveJob(tx, withRun({ ...job, next: null }, run))
  return StartedRuns.create({ runs: [{ jobId: job.id, run }] })
}

function policyOf(catalog: VolumeCatalog, volume: string, nowMs: number): Policy {
  try {
    return catalog.policy(volume, nowMs)
  } catch (e) {
    throw invalid('badBackupLabel', `volume ${volume}: ${ShoalError.from(e).message}`)
  }
}

/** The target to read a volume's backups from: the one named, or that of its last backup, or the default. */
export function sourceTarget(view: ReadView, volume: string, name: string): BackupTarget {
  const last = view.get('backupTarget', (lastBackupOf(view, volume) ?? restorableBackupOf(view, volume))?.target ?? '')
  return name === '' && last ? last : findTarget(view, name)
}

/**
 * `volume restore`, once the backup is chosen. With `dryRun` it writes nothing. Pure.
 *
 * @param allMembers for the restore of a whole group
 */
export function startRestore(
  tx: Transaction,
  ctx: PlanContext,
  request: StartRestoreRequest,
  snapshot: BackupSnapshot,
  allMembers: readonly RestoredMember[] = [],
): StartedRuns {
  const catalog = new VolumeCatalog(tx)
  const { volume, newName } = request
  const createsGroup = request.mayCreateGroup && !catalog.exists(newName)
  const mayReplace = request.mayReplace && !createsGroup
  const destination = newName || volume
  // A member is restored in a new copy of its group.
  const name = homeName(tx, destination)
  const jobId = volumeJobId(name)
  if (mayReplace && !catalog.exists(name) && catalog.index.services(name).length === 0)
    throw notFound(
      'volumeNotFound',
      `there is no volume ${name}: deploy its service first, or create it with ${snapshot.group === volume ? '--create' : '--as'}`,
    )
  if (newName !== '' && !mayReplace && catalog.exists(newName))
    throw conflict(
      'volumeExists',
      `volume ${newName} exists already: choose another name for --as, or replace its data with --into`,
    )
  const target = sourceTarget(tx, volume, request.target).id
  const isMember = name !== destination
  const mapping = createsGroup ? mapToNewGroup(catalog, request, snapshot) : mapToOtherGroup(tx, request, snapshot)
  const pairs = isMember ? [{ from: volume, to: destination }] : mapping?.pairs
  const members = pairs?.map(({ from, to }) => RestoredMember.create({ name: to, volume: from, target, snapshot })) ?? [
    ...allMembers,
  ]
  if (allMembers.length > 0 && catalog.exists(name) && !isGroup(volumeObject(tx, name)))
    throw conflict('volumeExists', `${name} is a volume, and its backup is a group's: remove the volume, or use --as`)
  const sources = restoreSources({ snapshot, restore: RestoreSource.create({ volume, members }) })
  // A restore or backup that still waits is replaced by this one.
  for (const v of new Set([name, ...sources])) if (isOnNode(activeRun(jobOf(tx, volumeJobId(v))))) throw inProgress(v)
  if (newName === '' && request.atMs === 0 && request.snapshot === '') requireNoLaterDefault(tx, name, snapshot)
  const known = findVolume(tx, name)
  if (known) requireNoMove(tx, known)
  else requireHomeAllowed(catalog.index, name)
  const others = otherMembers(tx, name, members, request.force)
  if (pairs) requireOthersKept(name, destination, others)
  const replaced = members.length > 0 ? members : newName === '' || mayReplace ? [{ name, volume, snapshot }] : []
  for (const loaded of replaced.filter(isDump)) {
    requireRestoreCommand(catalog, loaded.name, ctx.nowMs, loaded.volume)
    // In the wrong container, the command may succeed and leave the volume empty.
    const ambiguity = commandAmbiguity(catalog.index, loaded.name, RESTORE_COMMAND_LABEL)
    if (ambiguity !== null) throw conflict('commandAmbiguous', `volume ${loaded.name}: ${ambiguity}`)
  }

  const current = catalog.dataNodes(name).flatMap((id) => tx.get('node', id) ?? [])
  if (current.length > 1 && request.node === '')
    throw conflict(
      'volumeAmbiguous',
      `volume ${name} exists on ${listOf(current.map(hostnameOf).sort())}: choose its home with --node, or use --as`,
    )
  const down = current.find((n) => isDown(tx, n, request.force))
  if (down && !request.force && !request.dryRun)
    throw conflict(
      'homeDown',
      `volume ${name} is on ${hostnameOf(down)}, which is down and may have newer data: use --force to restore it elsewhere`,
    )
  const placed = mayReplace || isMember ? { ...request, volume: name, newName: '' } : request
  const chosen = request.node === '' ? defaultNode(tx, catalog, placed, snapshot) : lookUp(tx, 'node', request.node)
  const node = afterMaintenance(tx, chosen)
  requireVolumeNode(node)
  requireBackupNode(node)
  requireSizeSupport(node, catalog.sizeBytes(name))
  const warnings = [...checkRestorePlacement(tx, catalog, name, node), ...misdatedWarnings(snapshot, ctx.nowMs)]
  if (mapping) warnings.push(...mapping.warnings)
  else if (members.length > 0)
    warnings.push(...(isMember ? memberWarnings(name, destination, others) : groupWarnings(name, members, others)))
  else if (newName === '' && snapshot.group !== '' && !catalog.exists(snapshot.group) && !catalog.exists(name))
    warnings.push(
      `only ${name} is restored, outside its former group. To restore all members: shoal volume restore ${snapshot.group}`,
    )
  const source = jobOf(tx, volumeJobId(repositoryName(snapshot, volume)))
  const damage = damageOf(source, target)
  if (damage) warnings.push(`the repository is damaged, and ${damageText(damage)}: see "shoal backup ls ${volume}"`)
  const restorable = restorableBackupOf(tx, volume)
  if (restorable && isDamaged(damage, snapshot))
    warnings.push(
      `the newest backup that is known to restore is of ${timeText(restorable.snapshot!.timeMs)}${restorable.snapshot!.isForRepair ? ', and has the data as a repair found it' : ''}: use --target ${restorable.target} --snapshot ${shortId(restorable.snapshot!)}`,
    )
  const isLatest = request.atMs === 0 && request.snapshot === ''
  if (isShrunken(source, snapshot)) {
    const cause = `backup ${shrinkageText(source.shrinkage!)}`
    if (isLatest)
      throw conflict(
        'backupAmbiguous',
        `volume ${volume}: the latest ${cause}: restore that one with --snapshot ${shortId(source.shrinkage!.previous!)}, or the latest with --snapshot ${shortId(snapshot)}`,
      )
    warnings.push(`the ${cause}: --snapshot restores that one`)
  }
  const later = isLatest ? replicaWithLaterBackup(catalog.index, volume) : null
  if (later !== null) warnings.push(`another replica has a later backup: ${restoreFromReplica(later, name)}`)

  const needsHome = !request.force && current.length > 0
  const restore = RestoreSource.create({ volume, mayReplace, needsHome, members })
  const run = newRun(ctx, node, { target, snapshot, restore })
  const outcome = requestRestore(tx, {
    id: run.id,
    volume: name,
    release: snapshot.release,
    choice: request.choice,
    isPartial: isMember && others.kept.length > 0,
    isDryRun: request.dryRun,
  })
  warnings.push(...outcome.warnings)
  if (!request.dryRun) {
    const waiting = activeRun(jobOf(tx, jobId))
    if (waiting)
      endRun(
        tx,
        jobId,
        waiting.id,
        { error: `replaced by ${waiting.restore ? 'another' : 'a'} restore`, isCancelled: true },
        ctx.nowMs,
      )
    saveJob(tx, withRun(jobOf(tx, jobId), run))
  }
  return StartedRuns.create({
    runs: [{ jobId, run }],
    downHostname: down ? hostnameOf(down) : '',
    warnings,
    deployedStack: outcome.deployedStack,
  })
}

/**
 * Refuses to repeat a failed restore with a backup that the schedule has made since, of the data that was to be replaced.
 *
 * @throws conflict `backupAmbiguous`
 */
function requireNoLaterDefault(view: ReadView, name: string, latest: BackupSnapshot): void {
  const failed = outstandingRestore(view, name)
  if (!failed || backupId(failed.snapshot!) === backupId(latest) || latest.timeMs < millis(failed.started)) return
  throw conflict(
    'backupAmbiguous',
    `the latest backup of volume ${name} was made after a restore had failed, and may have the data that you wanted to replace: repeat that restore with --target ${failed.target} --snapshot ${shortId(failed.snapshot!)}, or take the latest with --snapshot ${shortId(latest)}`,
  )
}

/** The command that loads the output of a backup command. @throws conflict `noRestoreCommand` */
export function requireRestoreCommand(
  catalog: VolumeCatalog,
  volume: string,
  nowMs: number,
  source = volume,
): readonly string[] {
  const { restoreCommand } = policyOf(catalog, volume, nowMs)
  if (restoreCommand.length > 0 && catalog.index.services(volume).length > 0) return restoreCommand
  throw conflict(
    'noRestoreCommand',
    `the backup of ${source} is the output of a command: give ${source === volume ? 'its service' : `the service of ${volume}`} the volume label shoal.backup.restore-command, or get the file with "shoal backup cp ${source}:dump ."`,
  )
}

/** Unless it is forced, a restore waits for a home that is down for a reboot or an upgrade. */
const isDown = (view: ReadView, node: Node, isForced: boolean): boolean =>
  (isForced ? node : afterMaintenance(view, node)).status?.state === NodeState.NODE_DOWN

function defaultNode(
  view: ReadView,
  catalog: VolumeCatalog,
  { volume, newName, force }: StartRestoreRequest,
  snapshot: BackupSnapshot,
): Node {
  const name = newName || volume
  const isNamed = newName !== '' && catalog.index.services(newName).length > 0
  const hasMadeIt = (id: string): boolean =>
    snapshot.nodeId ? snapshot.nodeId === id : snapshot.hostname === view.get('node', id)?.description?.hostname
  const ownId = catalog.authorizedNodes(volume)[0] ?? catalog.dataNodes(volume).find(hasMadeIt)
  if (!isNamed && ownId === undefined) catalog.refuseUnauthorized(volume, `shoal volume restore --node NODE ${volume}`)
  const own = isNamed ? null : view.get('node', ownId ?? '')
  const node = own && !isDown(view, own, force) ? own : catalog.chooseNode(name, '')
  if (!node) throw conflict('noSuitableNode', `no node can run the services of volume ${name}: choose one with --node`)
  return node
}

/** `backup cancel`. A restore that has not replaced the data yet leaves it as it is. One that has failed is acknowledged. */
export function cancelRun(tx: Transaction, named: string, nowMs: number): void {
  const volume = activeRun(jobOf(tx, volumeJobId(named)))?.repair ? named : homeName(tx, named)
  const jobId = volumeJobId(volume)
  const run = activeRun(jobOf(tx, jobId))
  if (!run && [jobId, volumeJobId(named)].some((id) => cancelVerification(tx, id, nowMs))) return
  const job = jobOf(tx, jobId)
  if (!run && job.failedRestore && !isPartlyLoaded(job)) {
    const runs = job.runs.map((r) => (r.restore && r.error !== '' ? { ...r, isAcknowledged: true } : r))
    saveJob(tx, { ...job, runs, failedRestore: null })
    return
  }
  if (!run) throw notFound('noRun', `no backup or restore of volume ${printable(volume, 255)} is in progress`)
  const hasSwitched = run.restore !== null && findVolume(tx, volume)?.copyId === run.id
  if (hasSwitched && !run.restore?.isEmptied)
    throw conflict(
      'tooLate',
      `the restore has already replaced the data of volume ${volume}: ${formerDataRemedy(volume)}`,
    )
  const error = hasSwitched
    ? `cancelled after the data was replaced, so the volume is empty or partly loaded: restore it again, or ${formerDataRemedy(volume)}`
    : 'cancelled'
  endRun(tx, jobId, run.id, { error, isCancelled: true }, nowMs)
}

const formerDataRemedy = (volume: string): string =>
  `go back to the former data with "shoal volume adopt --retired ${volume} NODE", which lacks all later writes`

/** Before a pin or unpin, which needs restic's exclusive lock and changes the id that a restore reads. */
export function requireNoRun(view: ReadView, volume: string, target: string): void {
  if (volume === '' && activeRun(jobOf(view, stateJobId(target)))) throw stateInProgress()
  if (volume !== '' && (activeRun(jobOf(view, volumeJobId(volume)))?.nodeId || isRestoreSource(view, volume)))
    throw inProgress(volume)
}

/** An operator who pins or unpins the backup before a shrunken one has decided about it. */
export function acknowledgeShrinkage(tx: Transaction, volume: string, backup: BackupSnapshot): void {
  const job = jobOf(tx, volumeJobId(volume))
  if (job.shrinkage && backupId(job.shrinkage.previous!) === backupId(backup)) saveJob(tx, { ...job, shrinkage: null })
}

/** `backup target update`. */
export function updateTarget(tx: Transaction, { name, includesAllImages }: UpdateBackupTargetRequest): void {
  if (name === '') throw invalid('noTarget', 'a target name is required')
  tx.update('backupTarget', { ...writableTarget(tx, name), includesAllImages })
}

/** `backup target rm`. The backups stay where they are. */
export function removeTarget(tx: Transaction, name: string): void {
  if (name === '') throw invalid('noTarget', 'a target name is required')
  const { id } = findTarget(tx, name)
  for (const job of tx.list('backupJob')) {
    const run = activeRun(job)
    if (run?.target !== id && !run?.restore?.members.some((member) => member.target === id)) continue
    const volume = volumeOfJob(job.id)
    throw volume ? inProgress(volume) : stateInProgress()
  }
  tx.remove('backupTarget', id)
  forgetVerifications(tx, id)
  if (tx.get('backupJob', stateJobId(id))) tx.remove('backupJob', stateJobId(id))
  for (const job of tx.list('backupJob')) {
    const groupBackups = job.groupBackups.filter((run) => run.target !== id)
    const damage = job.damage.filter(({ target }) => target !== id)
    saveJob(tx, {
      ...job,
      groupBackups,
      damage,
      restorable: job.restorable.filter(({ target }) => target !== id),
      ...(job.failedRestore?.target === id && { failedRestore: null }),
      ...(job.lastBackup?.target === id && { lastBackup: null, shrinkage: null }),
    })
  }
}
