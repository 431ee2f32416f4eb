// Decides which services add dumps to a group's backups, and what is reported about them. Pure.
import type { DumpFailure, Service } from '#proto'
import { invalid, timeText } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { AUTO_DUMP, DUMP_LABEL, dumpCommandOf, parseCommand } from '../../common/rules/dumps.js'
import { type Remedy, remedy, step } from '../../common/rules/remedy.js'
import { GROUP_LABEL } from '../../common/rules/volume-group.js'
import { isGroup } from '../../common/rules/volume-kind.js'
import { isJob, millis, volumeJobId } from '../objects/index.js'
import type { Problem, ProblemRule } from '../problems/contract.js'
import { serviceFailure } from '../problems/problem-key.js'
import type { ReadView } from '../store/index.js'
import {
  BACKUP_LABEL,
  memberNames,
  sampleTask,
  VolumeIndex,
  type VolumeUse,
  volumeObject,
  volumeUses,
} from '../volume-model/index.js'
import { AUTO_DUMP_SCRIPT } from './auto-dump.js'
import { volumeOfJob } from './jobs.js'
import { FAILURE_SHOWN_MS } from './options.js'

const commandText = (service: Service): string => dumpCommandOf(service.spec?.annotations?.labels)
const commandOf = (text: string): string[] => parseCommand(text === AUTO_DUMP ? AUTO_DUMP_SCRIPT : text) ?? []
const groupMounts = (service: Service): VolumeUse[] => volumeUses(sampleTask(service)).filter((use) => use.group)

/** Returns the commands of a group's dumps, by the name of their service. */
export function dumpCommands(view: ReadView, group: string): Map<string, string[]> {
  const volume = volumeObject(view, group)
  if (!volume || !isGroup(volume)) return new Map()
  const index = new VolumeIndex(view)
  // A deployer may be granted another stack's volume, but cannot give that mount the group's label.
  const services = memberNames(view, volume)
    .flatMap((member) => index.services(member).flatMap(({ service, use }) => (use.group ? service : [])))
    .filter((service) => !isJob(service))
  const entries = services.map((s) => [s.spec!.annotations!.name, commandOf(commandText(s))] as const)
  return new Map(entries.filter(([, command]) => command.length > 0).sort(([a], [b]) => (a < b ? -1 : 1)))
}

/** Checks a service's dump label. @throws invalid `badBackupLabel` if the dump could never be made */
export function checkDumpLabel(service: Service): void {
  const text = commandText(service)
  if (text === '') return
  const refuse = (why: string): Error =>
    invalid('badBackupLabel', `label ${DUMP_LABEL}=${printable(text, 200)}: ${why}`)
  if (!parseCommand(text)) throw refuse('give a shell command, or a JSON array of strings')
  if (isJob(service)) throw refuse('a job has no task that keeps running: set it on the service of the database')
  if (groupMounts(service).length === 0)
    throw refuse(
      `the service mounts no volume with ${GROUP_LABEL}: set it on the service of the database, or give a volume outside a group the label shoal.backup.command`,
    )
}

/** Warns of a dump that no schedule makes. */
export const dumpWarnings = (service: Service): string[] =>
  commandText(service) === '' || groupMounts(service).some(({ labels }) => labels[BACKUP_LABEL]?.trim())
    ? []
    : [`its volumes have no backup schedule, so only "shoal backup run" makes the dump of ${DUMP_LABEL}`]

/** Returns the failures in a group's last backup, of the services that still have a dump. */
export function currentDumpFailures(view: ReadView, group: string): DumpFailure[] {
  const failures = view.get('backupJob', volumeJobId(group))?.lastBackup?.dumpFailures ?? []
  if (failures.length === 0) return []
  const commands = dumpCommands(view, group)
  return failures.filter(({ service }) => commands.has(service))
}

export const dumpFailureText = ({ service, error, pinnedId }: DumpFailure): string =>
  `the dump of ${service} has ${pinnedId === '' ? 'failed' : 'shrunk'}: ${error}`

/**
 * Returns the remedy for failed dumps. An unpin would let the larger dump expire, so the remedy names its condition.
 */
export function dumpRemedy(group: string, failures: readonly DumpFailure[]): Remedy {
  const pinnedIds = new Set(failures.flatMap(({ pinnedId }) => pinnedId || []))
  return remedy(
    'fix the cause',
    ...[...pinnedIds].map((id) => step`or only if the smaller dump has all data: shoal backup unpin ${group} ${id}`),
    step`then: shoal backup run ${group}`,
  )
}

/** Reports the groups whose last backup lacks a good dump. */
export const dumpProblems: ProblemRule = (view, nowMs) =>
  view.list('backupJob').flatMap(({ id, lastBackup, schedule }): Problem[] => {
    const name = volumeOfJob(id)
    if (name === null || !lastBackup?.dumpFailures.length) return []
    const sinceMs = millis(lastBackup.ended)
    const failures = currentDumpFailures(view, name)
    if (failures.length === 0 || (!schedule && nowMs - sinceMs >= FAILURE_SHOWN_MS)) return []
    return [
      {
        kind: 'dump_failed',
        subject: { type: 'volume', name },
        sinceMs,
        causedBy: failures.flatMap(({ service }) => serviceFailure(service)),
        cause: `was backed up at ${timeText(sinceMs)}, but ${failures.map(dumpFailureText).join('; ')}`,
        ...dumpRemedy(name, failures),
      },
    ]
  })
