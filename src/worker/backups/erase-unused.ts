// Erases all data that no snapshot uses, without filling the target (docs/reference/backups.md, "Delete backups").
import { unavailable } from '../../common/index.js'
import { REPACK_BYTES_MAX } from './options.js'

export interface PruneTarget {
  /** Runs `restic prune` with these flags, and returns its output. */
  prune(flags: readonly string[]): Promise<string>
  /** Returns the free space, or null if the storage does not tell. */
  freeBytes(): Promise<number | null>
}

/**
 * Prunes in rounds, since restic writes all new data files of a run before it deletes an old one. The first round only
 * deletes files, and each later one repacks at most half of the free space.
 *
 * @throws unavailable `notErased` if unused data is left, and the target has no room to repack a file
 */
export async function eraseUnused(target: PruneTarget): Promise<void> {
  const round = async (repackBytes: number): Promise<{ isDone: boolean; hasRepacked: boolean }> => {
    const output = await target.prune(['--max-unused', '0', '--max-repack-size', String(repackBytes)])
    return {
      isDone: /^unused size after prune: 0 B /m.test(output),
      hasRepacked: /^this removes:? +[1-9]\d* blobs/m.test(output),
    }
  }
  let { isDone } = await round(0)
  while (!isDone) {
    const freeBytes = await target.freeBytes()
    const result = await round(freeBytes === null ? REPACK_BYTES_MAX : Math.floor(freeBytes / 2)).catch(
      async (error: unknown) => {
        // Deletes what the failed round has written. If that fails too, the first error says more.
        await round(0).catch(() => {})
        throw error
      },
    )
    if (!result.isDone && !result.hasRepacked)
      throw unavailable('notErased', 'the target has too little free space to rewrite the files that hold it')
    isDone = result.isDone
  }
}
