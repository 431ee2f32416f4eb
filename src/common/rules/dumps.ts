// Dumps that services add to the backups of their volume group (docs/reference/dumps.md).
import type { BackupDump, BackupSnapshot } from '#proto'

/** The service label with the command. */
export const DUMP_LABEL = 'shoal.dump'
/** The label's value for which the leader supplies the command. */
export const AUTO_DUMP = 'auto'

/** Returns the command in a service's labels, or "" if it has none. */
export function dumpCommandOf(labels: Readonly<Record<string, string>> | undefined): string {
  const text = labels?.[DUMP_LABEL]?.trim() ?? ''
  if (text.toLowerCase() === AUTO_DUMP) return AUTO_DUMP
  return text.toLowerCase() === 'none' ? '' : text
}

/** Returns a backup's dump of a service. */
export const dumpIn = (backup: BackupSnapshot | null | undefined, service: string): BackupDump | undefined =>
  backup?.dumps.find((dump) => dump.service === service)

/** Describes a dump as the backup of a command's output, which is how its snapshot is read. */
export const dumpSnapshot = (backup: BackupSnapshot, { id, sizeBytes }: BackupDump): BackupSnapshot => ({
  ...backup,
  id,
  sizeBytes,
  mode: 'command',
})

/** Returns the newest backup with a dump of a service. A repair's does not count. `backups`: oldest first. */
export const lastDump = (backups: readonly BackupSnapshot[], service: string): BackupSnapshot | undefined =>
  backups.findLast((backup) => !backup.isForRepair && dumpIn(backup, service))

/** The same among the dumps that have not shrunk. */
export const lastGoodDump = (backups: readonly BackupSnapshot[], service: string): BackupSnapshot | undefined =>
  backups.findLast((backup) => !backup.isForRepair && dumpIn(backup, service)?.hasShrunk === false)

/**
 * Parses a command as a Dockerfile does: a JSON array is run as it is, and anything else by the shell. Returns null if
 * the array is invalid.
 */
export function parseCommand(text: string): string[] | null {
  if (text === '') return []
  // The shell command `[ "$a" = b ]` also begins with a bracket.
  if (!/^\[("|\]|\s+"[^"]*"\s*(,|\]$))/.test(text)) return ['/bin/sh', '-c', text]
  try {
    const words = JSON.parse(text) as unknown[]
    return words.length > 0 && words.every((w) => typeof w === 'string') ? words : null
  } catch {
    return null
  }
}
