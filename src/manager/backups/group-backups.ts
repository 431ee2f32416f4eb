// A volume's backups are those in its own repository, and those of groups that have it.
import { BackupJob, type BackupSnapshot, type BackupTarget } from '#proto'
import { sequenceOf } from '../../common/rules/backup-sequence.js'
import { groupOf } from '../../common/rules/volume-kind.js'
import { lastBackupOf, volumeJobId } from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import { volumeObject } from '../volume-model/index.js'
import { jobOf, volumeOfJob } from './jobs.js'
import { inJobOrder } from './order.js'
import { isVolumeName } from './targets.js'

/** Returns backups on a target, oldest first. */
export type BackupLister = (target: BackupTarget, volume: string) => Promise<BackupSnapshot[]>

/** What a node has listed in the repository of a volume or group, oldest first. */
export function fromRepository(
  view: ReadView,
  name: string,
  listed: readonly BackupSnapshot[],
  nowMs: number,
): BackupSnapshot[] {
  const named = listed.map((backup) => {
    const members = backup.members.filter(isVolumeName)
    return { ...backup, members, group: members.length > 0 ? name : '' }
  })
  return inJobOrder(named, jobOf(view, volumeJobId(name)), nowMs)
}

/** The groups whose backups may have the volume, as far as this cluster knows. */
export const groupsOf = (view: ReadView, volume: string): string[] =>
  [
    groupOf(volumeObject(view, volume)),
    ...jobOf(view, volumeJobId(volume)).groupBackups.map((run) => run.snapshot?.group),
  ].flatMap((group) => group || [])

/** The volumes that a group's backups have or had. */
export const backedUpMembers = (view: ReadView, group: string): string[] =>
  view
    .list('backupJob')
    .flatMap((job) => (job.groupBackups.some((run) => run.snapshot?.group === group) && volumeOfJob(job.id)) || [])

/** `BackupSnapshot.members` for the swarm's state on a target. */
export const stateMembers = (view: ReadView, target: string): string[] =>
  view
    .list('backupJob')
    .flatMap(({ id, groupBackups }) =>
      groupBackups.flatMap((run) => (run.target === target ? `${run.snapshot?.group}/${volumeOfJob(id)}` : [])),
    )

/** The same as `groupsOf`, from the saved states of any cluster. */
export const groupsInStates = (states: readonly BackupSnapshot[], volume: string): string[] =>
  states
    .flatMap(({ members }) => members.map((entry) => entry.split('/')))
    .flatMap(([group = '', member]) => (member === volume && isVolumeName(group) ? group : []))

/** All backups of a volume, oldest first. `list` returns those of one repository. */
export async function volumeBackups(
  view: ReadView,
  { volume, groups, nowMs }: { readonly volume: string; readonly groups: readonly string[]; readonly nowMs: number },
  list: (name: string) => Promise<BackupSnapshot[]>,
): Promise<BackupSnapshot[]> {
  const names = [...new Set([volume, ...groups])]
  const [own = [], ...others] = await Promise.all(names.map(list))
  const shared = others.flat().filter(({ members }) => members.includes(volume))
  if (shared.length === 0) return own
  // Sequences of different repositories compare only as times, which may be wrong.
  const runs = names.flatMap((name) => jobOf(view, volumeJobId(name)).runs)
  const merged = [...own, ...shared].sort((a, b) => sequenceOf(a) - sequenceOf(b))
  return inJobOrder(merged, BackupJob.create({ runs, lastBackup: lastBackupOf(view, volume) }), nowMs)
}
