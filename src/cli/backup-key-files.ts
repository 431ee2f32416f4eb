// Recognizes files with the key of a backup target, which builds and deploys leave out. The key opens all data and secrets.
import { type BigIntStats, readFileSync, type Stats } from 'node:fs'
import { relative } from 'node:path'
import { printable } from '../common/printable.js'
import { BACKUP_KEY } from '../common/rules/backup-key.js'

/** The size of a key alone, and a size that leaves room for the saved output of `backup target add` in UTF-16. */
const BYTES_MIN = 73
const BYTES_MAX = 2048

/** Whether a file has a backup key, whatever its name. Only small regular files are read. */
export function isBackupKeyFile(path: string | Buffer, stats: Stats | BigIntStats): boolean {
  if (!stats.isFile() || stats.size < BYTES_MIN || stats.size > BYTES_MAX) return false
  try {
    // A key is ASCII, which UTF-16 pads with zeros. Decoding binary files as UTF-8 would take longer than reading them.
    return BACKUP_KEY.test(readFileSync(path, 'latin1').replaceAll('\0', ''))
  } catch {
    // A file that cannot be read cannot be sent either.
    return false
  }
}

/** The files that this command has warned of. A deploy reads a build context several times. */
const reported = new Set<string>()

const PLACES = { build: 'the build context', directory: 'the directory that is sent' }

/** Warns, once for each file and place, that a key is left out of that place. By default it writes to standard error. */
export function reportBackupKeyFile(
  path: string,
  place: keyof typeof PLACES,
  warn: (message: string) => unknown = (message) => process.stderr.write(`WARNING: ${message}\n`),
): void {
  if (reported.has(`${place} ${path}`)) return
  reported.add(`${place} ${path}`)
  warn(
    `${printable(relative('', path))} has a backup key, and is left out of ${PLACES[place]}: move it out of the project. If an earlier version has sent it, replace the backup target`,
  )
}
