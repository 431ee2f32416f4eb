// The words that `shoal protect` and compose.shoal.yaml accept in place of a crontab schedule.

const SCHEDULES = new Map([
  ['hourly', '0 * * * *'],
  ['daily', '0 3 * * *'],
  ['weekly', '0 3 * * 0'],
])

/** Returns the crontab schedule that a word stands for. Any other text is only trimmed. */
export const scheduleOf = (text: string): string => SCHEDULES.get(text.trim().toLowerCase()) ?? text.trim()
