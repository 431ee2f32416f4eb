// Volumes that have no space for the restore points of their whole retention (docs/reference/restore-points.md, "Space"). Pure.
import type { Volume } from '#proto'
import type { ShortRetentionJson } from '../../common/api/status.js'
import { humanDuration } from '../../common/duration.js'
import { SIZE_LABEL, volumeUsedPercent } from '../../common/index.js'
import { remedy, step } from '../../common/rules/remedy.js'
import {
  POINT_USAGE_PERCENT_MAX,
  pointPeriodMs,
  pointRetentionMs,
  RESTORE_POINTS_LABEL,
} from '../../common/rules/restore-points.js'
import { serviceName } from '../placement/placement-labels.js'
import { inProject, isProjectData, volumeText } from '../problems/projects.js'
import type { ReadView } from '../store/index.js'
import {
  currentCopy,
  listHomed,
  memberNames,
  pointReport,
  pointsOf,
  VolumeIndex,
  volumeName,
} from '../volume-model/index.js'

const GIB = 2 ** 30
/** The margin on an estimated size. The free space in the block groups for metadata is not available for data. */
const SIZE_MARGIN = 1.1
/** The usage in percent below which space no longer limits the points, as after a single burst of writes. */
const LIMITING_PERCENT = 60

/** What a volume holds now. */
export interface PointUsage {
  /** The size of the present files. */
  readonly dataBytes: number
  readonly usedBytes: number
  /** The ages of its points, the newest first. There is at least one. */
  readonly agesMs: readonly number[]
}

/** Lists the volumes of these services whose points are deleted for space before half of their retention. */
export function listShortRetentions(
  view: ReadView,
  isListed: (service: string) => boolean,
  nowMs: number,
): ShortRetentionJson[] {
  const limited = listHomed(view).filter((volume) => pointReport(view, volume)?.dataBytes)
  if (limited.length === 0) return []
  const index = new VolumeIndex(view)
  const isUsed = (name: string): boolean => index.services(name).some(({ service }) => isListed(serviceName(service)))
  return limited
    .filter((volume) => memberNames(view, volume).some(isUsed))
    .flatMap((volume) => shortRetention(view, index, volume, nowMs) ?? [])
}

function shortRetention(view: ReadView, index: VolumeIndex, volume: Volume, nowMs: number): ShortRetentionJson | null {
  const size = currentCopy(index, volume)?.size
  const retentionMs = pointRetentionMs(volume.spec?.annotations?.labels)
  const agesMs = pointsOf(view, volume)
    .map(({ createdMs }) => Math.max(1, nowMs - createdMs))
    .sort((a, b) => a - b)
  // The reach is rounded to whole minutes, so that a watch of the status does not get a new one every second.
  const reachMs = Math.floor((agesMs.at(-1) ?? Infinity) / 60_000) * 60_000
  // Thinning alone can leave the oldest point at half of the retention.
  if (!size || !retentionMs || reachMs >= retentionMs / 2 || volumeUsedPercent(size) < LIMITING_PERCENT) return null
  const { dataBytes } = pointReport(view, volume)!
  const neededBytes = sizeForRetention({ dataBytes, usedBytes: size.usedBytes, agesMs }, retentionMs)
  if (neededBytes <= size.sizeBytes) return null
  const name = volumeName(volume)
  const gib = Math.ceil(neededBytes / GIB)
  const [reach, retention] = [reachMs, retentionMs].map((ms) => (ms ? humanDuration(ms).toLowerCase() : 'seconds'))
  const advice = isProjectData(view, name)
    ? inProject(step`raise its size with \`shoal protect --size ${gib}G\``)
    : remedy(`raise its label ${SIZE_LABEL} to ${gib}G, or lower ${RESTORE_POINTS_LABEL}`)
  return {
    Volume: name,
    ReachSeconds: reachMs / 1000,
    RetentionSeconds: retentionMs / 1000,
    SizeNeeded: gib * GIB,
    Cause: `${volumeText(view, name)} has restore points that reach back ${reach} instead of ${retention}, which would need a size of about ${gib}G`,
    Remedy: advice.remedy,
  }
}

/**
 * Estimates the size that holds the points of the whole retention. A point keeps the blocks that were overwritten before the
 * next one. With writes that are spread evenly, that is the share 1 - exp(-rate * time) of the data. The rate is the one that
 * explains the present usage. Writes to only a part of the data need less.
 */
export function sizeForRetention({ dataBytes, usedBytes, agesMs }: PointUsage, retentionMs: number): number {
  const heldBytes = Math.max(0, usedBytes - dataBytes)
  // The points may hold more than the present data, as after files were deleted.
  const pointBytesMax = Math.max(dataBytes, heldBytes / agesMs.length)
  const heldAt = (rate: number, ages: readonly number[]): number =>
    ages.reduce((sum, age, i) => sum - pointBytesMax * Math.expm1(-rate * (age - (ages[i - 1] ?? 0))), 0)
  let rate = 0.001 / retentionMs
  while (rate < 1 && heldAt(rate, agesMs) < heldBytes) rate *= 1.02
  const allAgesMs: number[] = []
  for (let ageMs = 0; ageMs < retentionMs; allAgesMs.push(Math.min(ageMs, retentionMs)))
    ageMs += pointPeriodMs(retentionMs, ageMs)
  return (SIZE_MARGIN * 100 * (dataBytes + heldAt(rate, allAgesMs))) / POINT_USAGE_PERCENT_MAX
}
