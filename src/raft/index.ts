import { rename, rm } from 'node:fs/promises'
import type { RaftNode, RaftNodeModules, RaftNodeOptions } from './contract.js'
import { nodeDisk, readDerivedKey as readFromLog } from './log/index.js'
import { Member } from './node.js'

export type * from './contract.js'
export { type Disk, nodeDisk, verifyLog as verifyRaftLog } from './log/index.js'
export { repairRaftState } from './log/repair.js'
export { NO_LEADER_TEXT } from './node-reads.js'
export { FREE_BYTES_FLOOR } from './options.js'
export { type SeedOptions, type SeedState, seedRaftState } from './seed.js'
export { createRaftHub, type RaftHub, type RaftHubOptions, raftHandlers } from './transport/index.js'

/** A Raft member on this host's disk. `start()` opens its log. */
export const createRaftNode = (options: RaftNodeOptions, modules: RaftNodeModules): RaftNode =>
  new Member(options, modules, { disk: nodeDisk(), defer: (fn) => void setImmediate(fn) })

/**
 * Removes log, snapshots and keys of a member that was removed from the cluster. To be called only after its `stop()`;
 * the member can never come back. A crash leaves either all of it or files under another name, which the next call
 * removes. So what is left never looks like a damaged log.
 */
export async function forgetRaftState(dir: string): Promise<void> {
  const aside = `${dir}.removed`
  await rm(aside, { recursive: true, force: true })
  await rename(dir, aside).catch((e: NodeJS.ErrnoException) => {
    if (e.code !== 'ENOENT') throw e
  })
  await rm(aside, { recursive: true, force: true })
}

/**
 * The same as `derivedKey(purpose)` of the member in `dir`, while it does not run. @throws `wrongUnlockKey` if it is
 * locked
 */
export const readDerivedKey = (dir: string, kek: Uint8Array | null, purpose: string): Promise<Uint8Array> =>
  readFromLog(nodeDisk(), dir, { kek, purpose })
