// Finds the backup that a user's ID names in the listings of targets. Pure.
import type { BackupListing, BackupSnapshot } from '#proto'
import { invalid, notFound, type ShoalError, unavailable } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { hasId } from './jobs.js'

/** A backup, and the listing that has it. */
export interface ListedBackup {
  readonly listing: BackupListing
  readonly backup: BackupSnapshot
}

/** A backup as a user names it. `volume` is empty if the user has named none. */
interface BackupName {
  readonly volume: string
  readonly id: string
}

export const listedBackups = (listings: readonly BackupListing[]): ListedBackup[] =>
  listings.flatMap((listing) => listing.snapshots.map((backup) => ({ listing, backup })))

/** Checks the syntax of a backup's ID. @throws invalid `badBackupId` */
export function checkBackupId(id: string): void {
  if (!/^[0-9a-f]+$/i.test(id))
    throw invalid('badBackupId', `"${printable(id, 80)}" is not the ID of a backup: see "shoal backup ls"`)
}

/**
 * Finds the one backup whose ID begins with the given one. @throws invalid `ambiguousBackup`; notFound `noBackup`;
 * unavailable `listFailed`
 */
export function findBackup(listings: readonly BackupListing[], name: BackupName): ListedBackup {
  const [found, other] = listedBackups(listings).filter(({ backup }) => hasId(backup, name.id))
  if (other)
    throw invalid(
      'ambiguousBackup',
      `several backups begin with ${printable(name.id, 80)}: give more of the ID, or --target`,
    )
  if (!found) throw noSuchBackup(listings, name)
  return found
}

/** The error for a backup that no listing has. With an empty `id`, it is about any backup of the volume. */
export function noSuchBackup(listings: readonly BackupListing[], { volume, id }: BackupName): ShoalError {
  const shown = printable(id, 80)
  const unread = listings.find((listing) => listing.error !== '')
  return unread
    ? unavailable('listFailed', `cannot look up ${id ? `backup ${shown}` : 'the backups'}: ${unread.error}`)
    : notFound(
        'noBackup',
        `there is no backup${id && ` ${shown}`}${volume && ` of volume ${volume}`}: see "shoal backup ls"`,
      )
}
