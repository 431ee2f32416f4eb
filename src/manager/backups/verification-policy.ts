import { Schedule } from '#proto'
import { invalid, ShoalError } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { checkSchedule } from '../objects/index.js'
export const VERIFY_LABEL = 'shoal.backup.verify'
export const VERIFY_COMMAND_LABEL = 'shoal.backup.verify-command'

/** The schedule of a volume's verifications; null without one. @throws invalid `badBackupLabel` */
export function parseVerifySchedule(labels: Readonly<Record<string, string>>, nowMs: number): Schedule | null {
  const cron = labels[VERIFY_LABEL]?.trim() ?? ''
  if (cron === '') return null
  const schedule = Schedule.create({ cron, timeZone: labels['shoal.backup.timezone']?.trim() ?? '' })
  try {
    checkSchedule(schedule, nowMs)
  } catch (e) {
    const cause = printable(ShoalError.from(e).message)
    throw invalid('badBackupLabel', `label ${VERIFY_LABEL} takes a schedule such as @weekly: ${cause}`)
  }
  return schedule
}
