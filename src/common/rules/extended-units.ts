// Labels whose size or duration has a unit that versions before 0.4.0 cannot read: Gi, min, d and others.
import { parseDuration } from '../duration.js'
import { parseSize } from '../size.js'

const SERVICE_LABELS = ['shoal.job.timeout', 'shoal.schedule.catch-up']
const VOLUME_LABELS = [
  'shoal.size',
  'shoal.standby',
  'shoal.failover.max-loss',
  'shoal.failover.after',
  'shoal.backup.max-pause',
]

export function hasExtendedUnit(value: string): boolean {
  const text = value.trim().toLowerCase()
  return text.endsWith('i') ? parseSize(text) !== null : /min|[dwy]/.test(text) && parseDuration(text) !== null
}

/** Returns the labels that have such a unit, as "KEY=VALUE". */
export const extendedUnitLabels = (place: 'service' | 'volume', labels: Readonly<Record<string, string>>): string[] =>
  (place === 'service' ? SERVICE_LABELS : VOLUME_LABELS)
    .filter((key) => hasExtendedUnit(labels[key] ?? ''))
    .map((key) => `${key}=${labels[key]!.trim()}`)
