// Says what a command is about to delete, and asks a person at a terminal to confirm it.
import type { ClusterVolumeJson, ClusterVolumeListJson } from '../../common/api/cluster-volume.js'
import { listOf } from '../../common/list-of.js'
import { printable } from '../../common/printable.js'
import type { Api } from '../api.js'
import { type Cli, Exit } from '../command.js'
import { ago, humanSize } from '../format/units.js'
import { isInForeground, isInteractive, readTerminalLine } from '../stdin.js'
import { volumePath } from './cluster.js'

/** Whether a person can confirm a deletion. In a script, the command itself is the confirmation. */
export const canConfirmDeletion = (): boolean => isInteractive() && isInForeground()

/** Returns the volumes that have a home. A worker, and a daemon that is in no swarm, know none. */
export async function homedVolumes(api: Api): Promise<ClusterVolumeJson[]> {
  const list = await api.get<ClusterVolumeListJson>('/shoal/volumes').catch(() => null)
  return list?.Volumes.filter(({ Home }) => Home !== null) ?? []
}

/** Describes the volumes, and returns when they may be deleted. @throws Exit if the answer is not yes */
export async function confirmDeletion(cli: Cli, api: Api, volumes: readonly ClusterVolumeJson[]): Promise<void> {
  if (volumes.length === 0) return
  const homed = [...new Set(volumes.map(({ Name, Group }) => Group ?? Name))]
  const lines = await Promise.all(
    homed.map(async (name) => {
      const members = volumes.filter(({ Name, Group }) => (Group ?? Name) === name)
      const measured = await api
        .get<ClusterVolumeJson>(volumePath(name), { size: true, lastWrite: true })
        .catch(() => members[0]!)
      return deletionText(members, measured, Date.now())
    }),
  )
  cli.err(`WARNING! This deletes data for good:\n${lines.map((line) => `  ${printable(line)}\n`).join('')}`)
  cli.err('Are you sure you want to continue? [y/N] ')
  if (!/^y(es)?$/i.test((await readTerminalLine()).trim()))
    throw new Exit(1, 'nothing was removed: confirm, or use --yes')
}

/**
 * Says how much data goes, when it was last written, and which backup remains. Pure.
 *
 * @param members the volumes that are deleted: one, or members of one group
 * @param measured that volume or group, with the sizes and last writes of its copies
 */
export function deletionText(
  members: readonly ClusterVolumeJson[],
  measured: ClusterVolumeJson,
  nowMs: number,
): string {
  const { Home, Copies, Standby, Members = [] } = measured
  const {
    FileSystem,
    Size = -1,
    LastWrite,
  } = Copies.find((c) => c.State === 'active' && c.NodeID === Home?.NodeID) ?? {}
  const bytes = FileSystem?.Used ?? Size
  const isPart = Members.length > members.length
  const size = bytes < 0 ? 'an unknown size' : `${isPart ? 'up to ' : ''}${humanSize(bytes, 3)}`
  const since = (time: string): string => ago(nowMs - Date.parse(time)).toLowerCase()
  const written = LastWrite
    ? `${isPart ? 'its group was ' : ''}last written ${since(LastWrite.Time)}${LastWrite.Complete ? '' : ' or later'}`
    : 'the time of its last write is unknown'
  const along = isPart ? [] : [Standby ? 'standby' : [], FileSystem ? 'restore points' : []].flat()
  const backups = members.map(({ LastBackup }) => LastBackup)
  const unsaved = members.filter(({ LastBackup }) => LastBackup === null).map(({ Name }) => Name)
  const backup =
    unsaved.length === 0
      ? `The last backup remains, which is of ${since(backups.sort()[0]!)}.`
      : `There is NO BACKUP${unsaved.length < members.length ? ` of ${listOf(unsaved)}` : ''}.`
  return `${listOf(members.map(({ Name }) => Name))} on ${Home?.Hostname}: ${size}${along.length > 0 ? ` with the ${along.join(' and ')}` : ''}; ${written}. ${backup}`
}
