import { conflict, invalid } from '../errors.js'
import { printable } from '../printable.js'
import { binarySize, parseSize } from '../size.js'
import type { Labels } from './labels.js'

/** The label that limits the size of a volume. */
export const SIZE_LABEL = 'shoal.size'

const MIB = 1024 ** 2
/** The smallest size of a volume, below which btrfs does not resize a file system. */
const SIZE_BYTES_MIN = 256 * MIB
/** The largest size of a volume, which is below the largest file of ext4. */
const SIZE_BYTES_MAX = 15 * 1024 ** 4
/** What an empty btrfs sets aside. */
const METADATA_BYTES_MIN = 48 * MIB
/** What has to stay free on the host beside such volumes. */
export const HOST_FREE_BYTES_MIN = 256 * MIB

/**
 * The size that a volume's labels ask for, in bytes, rounded up to whole MiB. 0 without the label, or with `none`.
 *
 * @throws invalid `badVolumeSize`
 */
export function volumeSizeBytes(labels: Labels | null | undefined): number {
  const text = labels?.[SIZE_LABEL]?.trim()
  if (text === undefined || text.toLowerCase() === 'none') return 0
  const bytes = parseSize(text) ?? 0
  if (bytes >= SIZE_BYTES_MIN && bytes <= SIZE_BYTES_MAX) return Math.ceil(bytes / MIB) * MIB
  throw invalid(
    'badVolumeSize',
    `label ${SIZE_LABEL}=${printable(text, 80)}: give a size such as 40G, from ${binarySize(SIZE_BYTES_MIN)} to ${binarySize(SIZE_BYTES_MAX)}, or none`,
  )
}

/** The same for labels that are stored already. Null if the label is missing or invalid. */
export function labelledSizeBytes(labels: Labels | null | undefined): number | null {
  try {
    return labels?.[SIZE_LABEL] === undefined ? null : volumeSizeBytes(labels)
  } catch {
    return null
  }
}

/**
 * Returns the labels without a size label that is invalid. An earlier version may have stored any value in a service,
 * whose volumes must still be created.
 */
export function withoutInvalidSize(labels: Labels): Labels {
  const { [SIZE_LABEL]: _, ...others } = labels
  return labelledSizeBytes(labels) === null ? others : labels
}

/** The labels of a volume that has this size; 0 for none. */
export function withSizeLabel(labels: Labels, bytes: number): Labels {
  if ((labelledSizeBytes(labels) ?? 0) === bytes) return labels
  const { [SIZE_LABEL]: _, ...others } = labels
  const mib = Math.ceil(bytes / MIB)
  return bytes === 0 ? others : { ...others, [SIZE_LABEL]: mib % 1024 === 0 ? `${mib / 1024}G` : `${mib}M` }
}

/**
 * Checks that the data fits into a size, together with btrfs's own structures. A size of 0 is no limit. @throws
 * conflict `sizeBelowData`
 */
export function requireSizeForData(
  name: string,
  { sizeBytes, dataBytes }: { sizeBytes: number; dataBytes: number },
): void {
  const neededBytes = dataBytes + METADATA_BYTES_MIN
  if (sizeBytes === 0 || neededBytes <= sizeBytes) return
  throw conflict(
    'sizeBelowData',
    `volume ${name} has ${binarySize(dataBytes)} of data, too much for a ${SIZE_LABEL} of ${binarySize(sizeBytes)}: give more than ${binarySize(neededBytes)}`,
  )
}

/** Returns why a host cannot have volumes with a size, with the remedy, or "" if it can. */
export function sizedVolumeObstacle(host: {
  hasPrograms: boolean
  hasBtrfs: boolean
  hasLoopDevices: boolean
  /** Returns a file's text, or null if the file is missing. */
  readText?: (path: string) => string | null
}): string {
  const read = (path: string): string => host.readText?.(path) ?? ''
  // Fedora has btrfs, and does not name rhel.
  if (!host.hasBtrfs && /^(ID|ID_LIKE)=.*\b(rhel|ol)\b/m.test(read('/etc/os-release')))
    return 'the kernel has no btrfs, which RHEL and its rebuilds leave out: use a kernel or a host that has it'
  if (!host.hasPrograms) {
    const installer = /^(ID|ID_LIKE)=.*\b(rhel|fedora)\b/m.test(read('/etc/os-release')) ? 'dnf' : 'apt'
    return `btrfs-progs is not installed: run "${installer} install btrfs-progs"`
  }
  if (!host.hasBtrfs) return 'the kernel has no btrfs: run "modprobe btrfs"'
  return host.hasLoopDevices ? pageSizeObstacle(read) : 'there are no loop devices: run "modprobe loop"'
}

/**
 * Returns why the kernel cannot mount a sized volume with its page size, or "" if it can. Volumes have 4 KiB blocks on
 * all hosts, so that any can receive the snapshots of any other.
 */
function pageSizeObstacle(read: (path: string) => string): string {
  const [major, minor = 0] = read('/proc/sys/kernel/osrelease').split(/\D/).map(Number)
  if (major !== 5 || minor >= 19) return ''
  const pageKib = Number(/^KernelPageSize:\s*(\d+)/m.exec(read('/proc/self/smaps'))?.[1] ?? 4)
  const minorMin = pageKib === 64 ? 15 : 19
  if (pageKib === 4 || minor >= minorMin) return ''
  return `btrfs needs Linux 5.${minorMin} for 4 KiB blocks on ${pageKib} KiB pages, and this is 5.${minor}: upgrade the kernel, or boot one with 4 KiB pages`
}

/** The usage from which a sized volume is reported as nearly full, in percent. */
export const VOLUME_NEARLY_FULL_PERCENT = 80

/** Returns a volume's usage in percent as `df` counts it, but rounded down. */
export const volumeUsedPercent = ({
  usedBytes,
  availableBytes,
}: {
  usedBytes: number
  availableBytes: number
}): number => Math.floor((100 * usedBytes) / Math.max(1, usedBytes + availableBytes))
