import { invalid } from './errors.js'
import { printable } from './printable.js'
import { binarySize, parseSize } from './size.js'

/** The label that limits the size of a volume. */
export const SIZE_LABEL = 'shoal.size'

const MIB = 1024 ** 2
/** btrfs does not resize a file system below this. */
const SIZE_BYTES_MIN = 256 * MIB
/** Below the largest file of ext4. */
const SIZE_BYTES_MAX = 15 * 1024 ** 4

/**
 * The size that a volume's labels ask for, in bytes, rounded up to whole MiB. 0 without the label, or with `none`.
 *
 * @throws invalid `badVolumeSize`
 */
export function volumeSizeBytes(labels: Readonly<Record<string, string>> | null | undefined): number {
  const text = labels?.[SIZE_LABEL]?.trim()
  if (text === undefined || text.toLowerCase() === 'none') return 0
  const bytes = parseSize(text) ?? 0
  if (bytes >= SIZE_BYTES_MIN && bytes <= SIZE_BYTES_MAX) return Math.ceil(bytes / MIB) * MIB
  throw invalid(
    'badVolumeSize',
    `label ${SIZE_LABEL}=${printable(text, 80)}: give a size such as 40G, from ${binarySize(SIZE_BYTES_MIN)} to ${binarySize(SIZE_BYTES_MAX)}, or none`,
  )
}
