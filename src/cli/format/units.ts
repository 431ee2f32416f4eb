import { humanDuration } from '../../common/duration.js'

export { binarySize, humanSize } from '../../common/size.js'

/** A duration in the past, in milliseconds: "3 weeks ago". */
export const ago = (ms: number): string => `${humanDuration(ms)} ago`

/** Made on first use, which takes milliseconds. */
let zoneFormat: Intl.DateTimeFormat | undefined

function zoneName(date: Date): string {
  zoneFormat ??= new Intl.DateTimeFormat('en', { timeZoneName: 'short' })
  return zoneFormat.formatToParts(date).find((p) => p.type === 'timeZoneName')!.value
}

/** A time as Go prints it, in this machine's zone: "2026-11-27 10:40:16 +0000 UTC". */
export function goTime(ms: number): string {
  const d = new Date(ms)
  const offset = -d.getTimezoneOffset()
  const two = (n: number): string => String(n).padStart(2, '0')
  const zone = offset === 0 ? 'UTC' : zoneName(d)
  const sign = offset < 0 ? '-' : '+'
  const by = Math.abs(offset)
  return `${d.getFullYear()}-${two(d.getMonth() + 1)}-${two(d.getDate())} ${two(d.getHours())}:${two(d.getMinutes())}:${two(d.getSeconds())} ${sign}${two(Math.floor(by / 60))}${two(by % 60)} ${zone}`
}

/** A time such as "2026-11-27T10:40:16Z", or with an offset. */
export function rfc3339(ms: number): string {
  const [date, time, offset] = goTime(ms).split(' ')
  return `${date}T${time}${offset === '+0000' ? 'Z' : `${offset!.slice(0, 3)}:${offset!.slice(3)}`}`
}
