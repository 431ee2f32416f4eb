import { Schedule, type ServiceSpec } from '#proto'
import { goDuration, invalid, parseNonNegativeDuration, ShoalError } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { DUMP_LABEL, parseCommand } from '../../common/rules/dumps.js'
import { findLabel, labelGroup } from '../../common/rules/label-table.js'
import type { Labels } from '../../common/rules/labels.js'
import { GROUP_LABEL } from '../../common/rules/volume-group.js'
import { BACKUP_REPLICAS_LABEL, checkSchedule } from '../objects/index.js'
import { backupLabels, HOME_LABEL, sampleTask, volumeUses } from '../volume-model/index.js'
import { SHRINK_DEFAULT_PERCENT, SUSPEND_DEFAULT_MS, SUSPEND_MAX_MS } from './options.js'
import { parseVerifySchedule } from './verification-policy.js'

export const MODES = ['pause', 'stop', 'live', 'command'] as const
export type Mode = (typeof MODES)[number]

/** How a volume is backed up: its labels `shoal.backup*` (docs/reference/labels.md). */
export interface Policy {
  readonly schedule: Schedule | null
  /** The target's name, or "" for the default target. */
  readonly target: string
  readonly mode: Mode
  /** How many backups to keep for each period, and how many `manual` ones; empty keeps all. */
  readonly keep: Readonly<Record<string, number>>
  readonly command: readonly string[]
  readonly restoreCommand: readonly string[]
  readonly verifySchedule: Schedule | null
  readonly verifyCommand: readonly string[]
  readonly suspendMaxMs: number
  /** The percentage by which a backup may be smaller than the one before it. The value 100 turns the check off. */
  readonly maxShrinkPercent: number
}

const LABEL = 'shoal.backup'
const SUFFIXES = labelGroup(LABEL).flatMap(
  (name) => (!findLabel(name)!.isObsolete && name.slice(LABEL.length + 1)) || [],
)
const PERIODS = ['last', 'hourly', 'daily', 'weekly', 'monthly', 'yearly', 'manual']
const KEEP_MAX = 100_000
const NANOS_PER_MS = 1e6

/**
 * Parses the backup labels of a volume. Without labels, the result has the defaults. @throws invalid `badBackupLabel`
 */
export function parsePolicy(labels: Labels, nowMs: number): Policy {
  const get = (suffix: string): string => labels[`${LABEL}.${suffix}`]?.trim() ?? ''
  const bad = (suffix: string, remedy: string): ShoalError => {
    const name = suffix ? `${LABEL}.${suffix}` : LABEL
    return invalid('badBackupLabel', `label ${printable(`${name}=${labels[name] ?? ''}`, 200)}: ${remedy}`)
  }
  for (const name of Object.keys(labels)) {
    const suffix = name.slice(LABEL.length + 1)
    if (!labelGroup(LABEL).includes(name))
      throw bad(suffix, `unknown label; after "${LABEL}." comes one of ${SUFFIXES.join(', ')}`)
  }

  const cron = labels[LABEL]?.trim() ?? ''
  const schedule = cron === '' ? null : Schedule.create({ cron, timeZone: get('timezone') })
  const verifySchedule = parseVerifySchedule(labels, nowMs)
  if (!schedule && !verifySchedule && get('timezone'))
    throw bad('timezone', `it needs a schedule in the label ${LABEL}`)
  try {
    if (schedule) checkSchedule(schedule, nowMs)
  } catch (e) {
    throw invalid('badBackupLabel', `label ${LABEL}: ${printable(ShoalError.from(e).message)}`)
  }

  const [command = [], restoreCommand = [], verifyCommand = []] = ['command', 'restore-command', 'verify-command'].map(
    (suffix) => {
      const parsed = parseCommand(get(suffix))
      if (!parsed) throw bad(suffix, 'give a shell command, or a JSON array of strings')
      return parsed
    },
  )
  const mode = MODES.find((m) => m === (get('mode').toLowerCase() || (command.length > 0 ? 'command' : 'pause')))
  if (!mode) throw bad('mode', `use one of ${MODES.join(', ')}`)
  if (mode === 'command' && command.length === 0) throw bad('mode', `it needs the label ${LABEL}.command`)
  if (mode !== 'command' && command.length > 0) throw bad('mode', `with ${LABEL}.command the mode is "command"`)

  const suspendMaxMs = get('max-pause')
    ? (parseNonNegativeDuration(get('max-pause')) ?? 0) / NANOS_PER_MS
    : SUSPEND_DEFAULT_MS
  if (suspendMaxMs < 1 || suspendMaxMs > SUSPEND_MAX_MS)
    throw bad('max-pause', `give a duration such as 90s or 5m, at most ${goDuration(SUSPEND_MAX_MS * NANOS_PER_MS)}`)
  if (get('max-pause') && mode !== 'pause' && mode !== 'stop') throw bad('max-pause', `the mode ${mode} pauses nothing`)

  const replicas = get('replicas').toLowerCase() || 'all'
  if (replicas !== 'all' && replicas !== 'one') throw bad('replicas', 'use all or one')

  const keep = parseKeep(get('keep'))
  if (!keep) throw bad('keep', `give counts such as daily=7,weekly=4; the periods are ${PERIODS.join(', ')}`)

  const maxShrinkPercent = Number(/^(\d+) ?%$/.exec(get('max-shrink') || `${SHRINK_DEFAULT_PERCENT}%`)?.[1] ?? 0)
  if (maxShrinkPercent < 1 || maxShrinkPercent > 100)
    throw bad('max-shrink', 'give a percentage such as 80%, or 100% for no check')
  return {
    schedule,
    target: get('target'),
    mode,
    keep,
    command,
    restoreCommand,
    verifySchedule,
    verifyCommand,
    suspendMaxMs: Math.floor(suspendMaxMs),
    maxShrinkPercent,
  }
}

/** Checks the backup labels of a group or of a member. @throws invalid `badBackupLabel` */
export function checkGroupLabels(labels: Labels): void {
  if (labels[`${LABEL}.command`]?.trim())
    throw invalid(
      'badBackupLabel',
      `a group's backup has the files of all members at one instant, which the output of ${LABEL}.command would not be: remove that label, or set ${GROUP_LABEL}=none. The service label ${DUMP_LABEL} adds a dump to a group's backup`,
    )
  if (labels[BACKUP_REPLICAS_LABEL]?.trim().toLowerCase() === 'one')
    throw invalid(
      'badBackupLabel',
      `a group cannot be restored from that of another replica: remove ${BACKUP_REPLICAS_LABEL}=one, or set ${GROUP_LABEL}=none`,
    )
}

function parseKeep(text: string): Record<string, number> | null {
  const keep: Record<string, number> = {}
  for (const part of text
    .toLowerCase()
    .split(/[,\s]+/)
    .filter(Boolean)) {
    const [, period = '', count = ''] = /^([a-z]+)=(\d+)$/.exec(part) ?? []
    if (!PERIODS.includes(period) || period in keep || Number(count) < 1 || Number(count) > KEEP_MAX) return null
    keep[period] = Number(count)
  }
  return keep
}

/** A retention that keeps whatever one of these keeps. */
export function widestKeep(all: readonly Policy['keep'][]): Policy['keep'] {
  if (all.some((keep) => Object.keys(keep).every((period) => period === 'manual'))) return {}
  const widest: Record<string, number> = {}
  for (const [period, count] of all.flatMap((keep) => Object.entries(keep)))
    widest[period] = Math.max(widest[period] ?? 0, count)
  return widest
}

/** Checks the backup labels of a service's volumes. Returns whether it has any. @throws invalid `badBackupLabel` */
export function checkBackupLabels(spec: ServiceSpec, nowMs: number): boolean {
  const task = sampleTask({ id: 'service', spec })
  const container = spec.task?.container
  const mounts = (container?.mounts ?? []).filter((m) => Object.keys(backupLabels(m.volumeLabels)).length > 0)
  for (const mount of mounts) {
    const refuse = (why: string): ShoalError =>
      invalid('badBackupLabel', `volume ${printable(mount.source || `at ${mount.target}`)}: ${why}`)
    const [use] = volumeUses({ ...task, spec: { ...spec.task!, container: { ...container!, mounts: [mount] } } })
    if (!use)
      throw refuse(
        `the labels ${LABEL} need a local volume without driver options, whose name depends on neither node nor task ID`,
      )
    if (use.labels[HOME_LABEL] === 'none') throw refuse(`${HOME_LABEL}=none marks a cache, which cannot be restored`)
    if (task.slot === 0 && use.labels[HOME_LABEL] !== 'one')
      throw refuse(
        `a global service has one such volume on each node: use a replicated service with {{.Task.Slot}} in the volume's name`,
      )
    if (BACKUP_REPLICAS_LABEL in use.labels && !use.isPerSlot)
      throw refuse(`${BACKUP_REPLICAS_LABEL} needs a volume for each replica: put {{.Task.Slot}} in its name`)
    try {
      parsePolicy(backupLabels(use.labels), nowMs)
      if (use.group) checkGroupLabels(use.labels)
    } catch (e) {
      throw refuse(ShoalError.from(e).message)
    }
  }
  return mounts.length > 0
}

/**
 * Warns of volumes that have a backup command and no restore command. Otherwise only the first restore would show that
 * the label is missing.
 */
export function restoreCommandWarnings(spec: ServiceSpec | null): string[] {
  return (spec?.task?.container?.mounts ?? [])
    .filter(({ volumeLabels }) => volumeLabels[`${LABEL}.command`] && !volumeLabels[`${LABEL}.restore-command`])
    .map(
      ({ source }) =>
        `volume ${printable(source)} has no label ${LABEL}.restore-command: its backups can be restored only as a file, and a rebuild cannot load them`,
    )
}
