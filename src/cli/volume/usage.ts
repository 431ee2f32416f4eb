import type { FileSystemJson } from '../../common/api/volume.js'
import { binarySize } from '../../common/size.js'

/** "31% of 40GiB"; "-" for a volume without a size. */
export function usageText(fs: FileSystemJson | undefined): string {
  if (!fs) return '-'
  return fs.Error
    ? 'failed'
    : `${Math.floor((100 * fs.Used) / Math.max(1, fs.Used + fs.Available))}% of ${binarySize(fs.Size)}`
}

/** The column is shown only if a volume has a size. */
export const usageColumn = (rows: readonly { Name: string; Usage?: string }[]): string[] =>
  rows.some((row) => row.Usage && row.Usage !== '-') ? ['Usage'] : []
