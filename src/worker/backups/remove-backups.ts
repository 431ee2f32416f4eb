import { BackupResult } from '#proto'
import { conflict, notFound, unavailable } from '../../common/index.js'
import { type CommitContext, retentionObstacle } from './commit-backup.js'

/**
 * Runs `backup rm` on one repository: it removes the backups with these IDs, their dumps, and all data that no other
 * backup has. It can be repeated.
 */
export async function removeBackups(
  { repository, onProgress }: CommitContext,
  ids: readonly string[],
): Promise<BackupResult> {
  onProgress('Checking the repository')
  const backups = await repository.list()
  if (backups === null) throw notFound('noRepository', 'the repository has disappeared: see "shoal backup ls"')
  // A prune would delete the files that a damaged index does not list.
  await repository.integrity.checkAndRepair()
  const obstacle = retentionObstacle(repository, '')
  if (obstacle !== '') throw conflict('repairNeeded', `no backup was removed: ${obstacle}`)
  onProgress('Removing the backups')
  const removed = backups.filter(({ id, firstId }) => ids.includes(firstId || id))
  const error = await repository.erase(removed.map(({ id }) => id))
  if (error !== '') throw unavailable('notRemoved', error)
  return BackupResult.create()
}
