// Labels whose size or duration has a unit that versions before 0.4.0 cannot read: Gi, min, d and others.
import type { ServiceSpec } from '#proto'
import { parseDuration, parseSize } from '../../common/index.js'

/** The name in `common/features.ts`. */
export const EXTENDED_UNITS = 'extended-units'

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

/** As "KEY=VALUE". Managers read those of the service, and workers also those of its volumes. */
export function extendedUnitLabels(spec: ServiceSpec | null): Record<'service' | 'volumes', string[]> {
  const found = (keys: readonly string[], labels: Readonly<Record<string, string>> = {}): string[] =>
    keys.filter((key) => hasExtendedUnit(labels[key] ?? '')).map((key) => `${key}=${labels[key]!.trim()}`)
  const container = spec?.task?.container
  return {
    service: found(SERVICE_LABELS, { ...container?.labels, ...spec?.annotations?.labels }),
    volumes: (container?.mounts ?? []).flatMap((mount) => found(VOLUME_LABELS, mount.volumeLabels)),
  }
}
