// Which members of a group a restore replaces, and what becomes of the others.
import {
  type BackupRun,
  type BackupSnapshot,
  type BackupTarget,
  RestoredMember,
  type StartRestoreRequest,
} from '#proto'
import { conflict, notFound, timeText } from '../../common/index.js'
import { listOf } from '../../common/list-of.js'
import { groupOf, isGroup } from '../../common/rules/volume-kind.js'
import { afterMaintenance } from '../derived-state/index.js'
import { lastBackupOf, restorableBackupOf, stackOf, volumeJobId } from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import {
  groupInOtherStack,
  hasGroupData,
  kindMismatch,
  type MemberMapping,
  mapMembers,
  memberNames,
  volumeObject,
} from '../volume-model/index.js'
import { RESTORE_COMMAND_LABEL } from './command-service.js'
import { isPartlyLoaded } from './failed-restores.js'
import type { BackupLister } from './group-backups.js'
import { chooseSnapshot, isDefaultCandidate, jobOf } from './jobs.js'
import { findTarget } from './targets.js'
import { VolumeCatalog } from './volume-catalog.js'

/** Which backup of a group is asked for. */
export interface GroupChoice {
  readonly group: string
  readonly target: BackupTarget
  /** The group's own on that target, oldest first. */
  readonly backups: readonly BackupSnapshot[]
  readonly atMs: number
  readonly id: string
  readonly isForced: boolean
}

/** The members that a restore does not replace. */
export interface OtherMembers {
  readonly kept: readonly string[]
  /** Those without data to keep. */
  readonly lost: readonly string[]
}

export const isDump = ({ snapshot }: Pick<RestoredMember, 'snapshot'>): boolean => snapshot?.mode === 'command'

/** Whether a restore of the whole group takes members from other backups than the group's own. */
export const isCombined = ({ restore }: BackupRun, group: string): boolean =>
  restore?.volume === group && restore.members.some(({ snapshot }) => snapshot?.group !== group)

/** Unless it is forced, a restore waits for a home that is down for a reboot or an upgrade. Pure. */
export function otherMembers(
  view: ReadView,
  name: string,
  restored: readonly RestoredMember[],
  isForced: boolean,
): OtherMembers {
  const group = volumeObject(view, name)
  if (!group || !isGroup(group)) return { kept: [], lost: [] }
  const home = view.get('node', group.home)
  const { index } = new VolumeCatalog(view)
  const hasData = hasGroupData(index, group, home && !isForced ? afterMaintenance(view, home) : home)
  const job = jobOf(view, volumeJobId(name))
  const failed = isPartlyLoaded(job) ? job.runs.findLast((run) => run.restore?.isEmptied && run.error !== '') : null
  const isLost = (member: string): boolean =>
    !hasData || (failed?.restore?.members.some((m) => m.name === member && isDump(m)) ?? false)
  const others = memberNames(view, group).filter((member) => !restored.some((m) => m.name === member))
  return { kept: others.filter((member) => !isLost(member)), lost: others.filter(isLost) }
}

/** For the restore of one member. @throws conflict `groupDataLost` */
export function requireOthersKept(group: string, member: string, { lost }: OtherMembers): void {
  if (lost.length === 0) return
  throw conflict(
    'groupDataLost',
    `volume ${member} cannot be restored alone, since its group has no usable data of ${listOf(lost)}: restore all members with "shoal volume restore ${group}", or copy it out with --as`,
  )
}

/**
 * The members for the restore of a whole group. Those in its backup come first. One that has since got a place of its own is
 * left alone. One that the backup lacks, and whose data is lost, gets its own latest backup.
 *
 * @param list returns all backups of a volume
 * @throws notFound `noBackup`; conflict `noMembers`
 */
export async function chooseMembers(
  view: ReadView,
  choice: GroupChoice,
  list: BackupLister,
): Promise<RestoredMember[]> {
  const { group, target, backups, atMs, id, isForced } = choice
  const catalog = new VolumeCatalog(view)
  const choose = (): BackupSnapshot => chooseSnapshot(backups, { atMs, id }, `group ${group} on target ${target.id}`)
  const snapshot = id !== '' || backups.some((backup) => isDefaultCandidate(backup, atMs)) ? choose() : null
  const members = (snapshot?.members ?? [])
    .filter((name) => groupOf(volumeObject(view, name)) === group || !catalog.exists(name))
    .map((name) => RestoredMember.create({ name, volume: name, target: target.id, snapshot }))
  const { kept, lost } = otherMembers(view, group, members, isForced)
  for (const name of lost) {
    const from = findTarget(view, (restorableBackupOf(view, name) ?? lastBackupOf(view, name))?.target ?? target.id)
    const canLoad = Boolean(catalog.labels(name)[RESTORE_COMMAND_LABEL]?.trim())
    const own = (await list(from, name)).findLast(
      (s) => isDefaultCandidate(s, atMs) && (canLoad || s.mode !== 'command'),
    )
    if (own) members.push(RestoredMember.create({ name, volume: name, target: from.id, snapshot: own }))
  }
  if (members.length > 0) return members
  const saved = [...kept, ...lost].filter((name) => lastBackupOf(view, name))
  if (backups.length === 0 && saved.length > 0)
    throw notFound(
      'noBackup',
      `there is no backup of group ${group} on target ${target.id}, only of ${listOf(saved)} from before it was formed: restore each with "shoal volume restore VOLUME"`,
    )
  throw conflict(
    'noMembers',
    `the volumes in this backup (${listOf(choose().members)}) are not in group ${group} now: restore each with "shoal volume restore VOLUME"`,
  )
}

/** What the restore of a whole group does not take from one backup. Pure. */
export function groupWarnings(group: string, restored: readonly RestoredMember[], others: OtherMembers): string[] {
  const isShared = ({ snapshot }: RestoredMember): boolean => snapshot!.group === group
  const former = (restored.find(isShared)?.snapshot?.members ?? []).filter((n) => !restored.some((m) => m.name === n))
  return [
    ...others.kept.map((name) => `the backup lacks volume ${name}, which keeps its present data`),
    ...restored
      .filter((member) => !isShared(member))
      .map(
        ({ name, snapshot }) =>
          `volume ${name} gets its backup of ${timeText(snapshot!.timeMs)}, from before it joined the group, and may not agree with the others`,
      ),
    ...others.lost.map(
      (name) =>
        `the backup lacks volume ${name}, whose data is lost: it leaves the group, and its tasks wait for "shoal volume restore ${name}" or "shoal volume abandon ${name}"`,
    ),
    ...former.map(
      (name) => `volume ${name} is not in the group now, and is not restored: "shoal volume restore ${name}" does that`,
    ),
  ]
}

/** The same for the restore of one member. */
export const memberWarnings = (group: string, member: string, { kept }: OtherMembers): string[] =>
  kept.length === 0
    ? []
    : [
        `only ${member} is restored, and the present data of ${listOf(kept)} is kept; all tasks of the group restart. To restore all members to one instant: shoal volume restore ${group}`,
      ]

/** Returns the stack of the group that `--create` or a restore without its object creates from a group's backup. Pure. */
export const stackOfNewGroup = (snapshot: BackupSnapshot, name: string): string =>
  groupInOtherStack({ ...snapshot, name: snapshot.group }, name)?.stack ?? snapshot.stack

/** Pairs the members of a group's backup with those of the group for `--into`; null for other restores. Pure. */
export function mapToOtherGroup(
  view: ReadView,
  { volume, newName, mayReplace }: StartRestoreRequest,
  snapshot: BackupSnapshot,
): MemberMapping | null {
  const known = volumeObject(view, newName)
  const isOfGroup = snapshot.group === volume
  if (mayReplace && isOfGroup !== isGroup(known)) throw kindMismatch(volume, newName)
  if (!mayReplace || !isOfGroup || !known) return null
  const destination = { name: newName, stack: stackOf(known.spec), members: memberNames(view, known) }
  return mapMembers({ ...snapshot, name: volume }, destination)
}

/** The same for a group that `--create` makes in another stack. @throws conflict `groupMismatch`, `volumeExists` */
export function mapToNewGroup(
  catalog: VolumeCatalog,
  { volume, newName }: StartRestoreRequest,
  snapshot: BackupSnapshot,
): MemberMapping {
  const source = { ...snapshot, name: volume }
  const created = snapshot.group === volume ? groupInOtherStack(source, newName) : null
  if (!created)
    throw conflict(
      'groupMismatch',
      `cannot create ${newName} from ${volume}: --create needs a group's name in another stack, such as staging_data.group for shop_data.group. For a plain volume, use --as`,
    )
  const existing = created.members.find((name) => catalog.exists(name))
  if (existing) throw conflict('volumeExists', `volume ${existing} exists already: remove it, or choose another stack`)
  return mapMembers(source, created)
}
