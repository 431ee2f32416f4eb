// Where a backup has a volume's files, if it may be that of a group.
import type { BackupSnapshot } from '#proto'

/** The volume or group in whose repository this backup of `volume` is. */
export const repositoryName = (backup: BackupSnapshot | null, volume: string): string => backup?.group || volume

/** The volume's directory in a backup of its group; "" if the whole backup is the volume's. */
export const memberIn = (backup: BackupSnapshot, volume: string): string =>
  repositoryName(backup, volume) === volume ? '' : volume
