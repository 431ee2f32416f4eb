import { stat, statfs } from 'node:fs/promises'
import { BackupResult } from '#proto'

/** The file systems that only one host can mount, by their `f_type` in statfs(2). */
const LOCAL_FILE_SYSTEMS = {
  bcachefs: 0xca451a4e,
  btrfs: 0x9123683e,
  exfat: 0x2011bab0,
  ext4: 0xef53,
  f2fs: 0xf2f52010,
  overlay: 0x794c7630,
  tmpfs: 0x01021994,
  vfat: 0x4d44,
  xfs: 0x58465342,
  zfs: 0x2fc12fc1,
} as const

/** Whether a repository's location is known to be on this host's own file system. NFS, SMB, FUSE and S3 are not. */
export async function isLocalDirectory(url: string): Promise<boolean> {
  if (!url.startsWith('/')) return false
  // restic reports a directory that is missing or unreadable.
  const fileSystem = await statfs(url).catch(() => null)
  return Object.values(LOCAL_FILE_SYSTEMS).some((type) => type === fileSystem?.type)
}

/** The lookups in progress, by path. On a mount that hangs, each further one would block another of libuv's threads. */
const lookups = new Map<string, Promise<BackupResult>>()

/** Says whether this host has the file that marks a target's directory, and on which kind of file system. */
export function findDirectory(requiredFile: string): Promise<BackupResult> {
  const lookUp = async (): Promise<BackupResult> => {
    // A backup fails for a file that cannot be read as for one that is missing.
    const file = await stat(requiredFile, { bigint: true }).catch(() => null)
    if (!file) return BackupResult.create({ isMissing: true })
    return BackupResult.create({ isLocal: await isLocalDirectory(requiredFile), fileId: `${file.ino}/${file.ctimeNs}` })
  }
  return lookups.getOrInsertComputed(requiredFile, () => lookUp().finally(() => lookups.delete(requiredFile)))
}
