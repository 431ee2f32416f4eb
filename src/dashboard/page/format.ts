// Numbers and times as the page shows them. Pure.

export const counted = (count: number, noun: string): string =>
  `${count.toLocaleString('en')} ${noun}${count === 1 ? '' : 's'}`

export const capitalized = (text: string): string => text.charAt(0).toUpperCase() + text.slice(1)

const BYTE_UNITS = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB']

export function bytesText(bytes: number): string {
  const power = Math.min(BYTE_UNITS.length - 1, Math.floor(Math.log2(Math.max(1, bytes)) / 10))
  const value = bytes / 1024 ** power
  return `${Number(value.toFixed(value < 100 ? 1 : 0))} ${BYTE_UNITS[power]}`
}

const TIME_UNITS = [
  ['day', 86_400_000],
  ['hour', 3_600_000],
  ['minute', 60_000],
] as const

/** "5 minutes ago", "in 2 days". */
export function relativeTime(timeMs: number, nowMs: number): string {
  const distanceMs = Math.abs(nowMs - timeMs)
  const unit = TIME_UNITS.find(([, ms]) => distanceMs >= ms)
  if (!unit) return 'just now'
  const amount = counted(Math.floor(distanceMs / unit[1]), unit[0])
  return timeMs > nowMs ? `in ${amount}` : `${amount} ago`
}

const CLOCK = new Intl.DateTimeFormat('en-GB', { timeStyle: 'medium' })

/** "14:03:59", in the browser's time zone. */
export const clockTime = (timeMs: number): string => CLOCK.format(timeMs)

const DAY = new Intl.DateTimeFormat('en-GB', { dateStyle: 'full' })
const SHORT_DAY = new Intl.DateTimeFormat('en-GB', { weekday: 'short', day: 'numeric' })

export const dayText = (timeMs: number): string => DAY.format(timeMs)

/** "Tue 29". */
export const shortDayText = (timeMs: number): string => SHORT_DAY.format(timeMs)

/** Whether each word of the filter is in one of the texts, in any case. */
export function matcher(filter: string): (...texts: readonly string[]) => boolean {
  const words = filter.toLowerCase().split(/\s+/).filter(Boolean)
  return (...texts) => words.every((word) => texts.some((text) => text.toLowerCase().includes(word)))
}
