// What a node reports of its disks, and when. Pure.
import { type DiskConsumer, DiskStatus } from '#proto'
import { inodesUsedPercent, usedPercent } from '../../common/disk-usage.js'
import type { FileSystem } from './file-systems.js'

/** With less available than this a disk is full. A small disk needs only `FULL_PERCENT` to be below. */
const AVAILABLE_BYTES_MIN = 64 * 2 ** 20
const AVAILABLE_INODES_MIN = 1000
const FULL_PERCENT = 95
/** A disk stays nearly full until its usage is this many percentage points below the threshold. */
const HYSTERESIS_PERCENT = 1
/** The smallest change of usage that is reported, in percentage points. Each report is a Raft write. */
const STEP_PERCENT = 5
const STEP_PERCENT_NEARLY_FULL = 2

/**
 * The status of the fullest file system. It is `reported` itself unless the difference is worth a report.
 *
 * @param thresholdPercent the usage from which a disk is nearly full; 0: only a full one is
 */
export function nextDiskStatus(
  reported: DiskStatus | null,
  fileSystems: readonly FileSystem[],
  thresholdPercent: number,
): DiskStatus | null {
  const [status] = fileSystems.map((fs) => statusOf(fs, reported, thresholdPercent)).sort(bySeverity)
  if (!status) return reported
  return reported && isSimilar(reported, status) ? reported : status
}

function statusOf(fs: FileSystem, reported: DiskStatus | null, thresholdPercent: number): DiskStatus {
  const [bytes, inodes] = [usedPercent(fs), inodesUsedPercent(fs)]
  const previous = reported?.path === fs.path ? reported : null
  // A disk that was full needs twice the minimum, so that the first task that starts does not fill it again.
  const factor = previous?.isFull ? 2 : 1
  const fullPercent = 100 - factor * (100 - FULL_PERCENT)
  const isFull =
    fs.isReadOnly ||
    (bytes >= fullPercent && fs.availableBytes < factor * AVAILABLE_BYTES_MIN) ||
    (inodes >= fullPercent && fs.availableInodes < factor * AVAILABLE_INODES_MIN)
  const limit = thresholdPercent - (previous?.isNearlyFull ? HYSTERESIS_PERCENT : 0)
  const isAbove = thresholdPercent > 0 && !fs.isShared && Math.max(bytes, inodes) >= limit
  return DiskStatus.create({
    path: fs.path,
    totalBytes: fs.usedBytes + fs.availableBytes,
    usedPercent: Math.round(bytes),
    inodesUsedPercent: Math.round(inodes),
    isNearlyFull: isFull || isAbove,
    isFull,
    isReadOnly: fs.isReadOnly,
    consumers: isFull || isAbove ? (previous?.consumers ?? []) : [],
  })
}

/** `reported` itself, unless the consumers differ by enough for a report. */
export function withConsumers(reported: DiskStatus, consumers: DiskConsumer[], fs: FileSystem): DiskStatus {
  const step = STEP_PERCENT_NEARLY_FULL / 100
  const idOf = (c: DiskConsumer): string =>
    [c.kind, c.volume, c.container, c.isIncomplete, c.reclaimableBytes > 0].join()
  const isReported = (c: DiskConsumer): boolean =>
    reported.consumers.some(
      (r) =>
        idOf(r) === idOf(c) &&
        Math.max(Math.abs(r.bytes - c.bytes), Math.abs(r.reclaimableBytes - c.reclaimableBytes)) <=
          step * fs.usedBytes &&
        Math.abs(r.inodes - c.inodes) <= step * fs.usedInodes,
    )
  return consumers.length === reported.consumers.length && consumers.every(isReported)
    ? reported
    : { ...reported, consumers }
}

const highestPercent = (s: DiskStatus): number => Math.max(s.usedPercent, s.inodesUsedPercent)

const bySeverity = (a: DiskStatus, b: DiskStatus): number =>
  Number(b.isFull) - Number(a.isFull) ||
  Number(b.isNearlyFull) - Number(a.isNearlyFull) ||
  highestPercent(b) - highestPercent(a)

function isSimilar(a: DiskStatus, b: DiskStatus): boolean {
  if (a.isFull !== b.isFull || a.isNearlyFull !== b.isNearlyFull || a.isReadOnly !== b.isReadOnly) return false
  const step = a.isNearlyFull ? STEP_PERCENT_NEARLY_FULL : STEP_PERCENT
  // Two file systems with about the same usage must not replace each other in each report.
  if (a.path !== b.path) return Math.abs(highestPercent(a) - highestPercent(b)) < step
  return Math.abs(a.usedPercent - b.usedPercent) < step && Math.abs(a.inodesUsedPercent - b.inodesUsedPercent) < step
}
