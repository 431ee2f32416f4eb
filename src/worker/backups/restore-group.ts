import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import type { BackupRepository, BackupResult, StageVolumeOperation } from '#proto'
import { versionsPath } from '../../runtime/index.js'
import type { NodeVolumes } from '../volumes/index.js'
import { DUMP_FILE, type OperationContext } from './backup-volume.js'
import { readAll } from './read-all.js'
import type { Repository } from './repository.js'
import { requireNoStandaloneUser, restoredBytes, restoreFiles, stageCopy } from './restore-volume.js'

/** Restores members into a staged copy of their group. Each backup is read once, however many of them it has. */
export async function stageGroup(
  ctx: OperationContext & { readonly open: (location: BackupRepository) => Repository },
  volumes: Pick<NodeVolumes, 'stage'>,
  copyId: string,
  operation: StageVolumeOperation,
): Promise<BackupResult> {
  const { volume, members } = operation
  requireNoStandaloneUser(ctx, volume, true)
  const backups = [...new Set(members.map(({ snapshot }) => snapshot!.id))].map((id) => {
    const wanted = members.filter(({ snapshot }) => snapshot!.id === id)
    return { repository: ctx.open(wanted[0]!.repository!), snapshot: wanted[0]!.snapshot!, wanted }
  })
  let dataBytes = 0
  for (const { repository, snapshot, wanted } of backups) {
    const directories = wanted.flatMap(({ member }) => member || [])
    if (snapshot.mode === 'command') await readAll(ctx, repository, snapshot, { name: DUMP_FILE, shown: 'the backup' })
    else dataBytes += await restoredBytes(repository, snapshot, directories)
  }
  const fill = async (path: string): Promise<void> => {
    for (const { repository, snapshot, wanted } of backups) {
      const places = wanted.map(({ name, member }) => ({
        member,
        path: join(path, name),
        versions: versionsPath(path, name),
      }))
      if (snapshot.mode === 'command') await mkdir(places[0]!.path, { mode: 0o755 })
      else await restoreFiles(repository, snapshot, path, places)
    }
  }
  return stageCopy(ctx, volumes, copyId, operation, {
    dataBytes,
    backups: backups.map(({ snapshot }) => snapshot),
    members: members.map(({ name }) => name),
    fill,
  })
}
