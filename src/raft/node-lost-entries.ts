import type { Logger } from '../common/log.js'
import type { PeerMessage } from './contract.js'
import type { RaftCore } from './core/index.js'

export const LOST_ENTRIES_WARNING =
  'the raft log lacks acknowledged entries, as after a restore of this disk: fetching them from the leader'

/**
 * Recovers a follower that was started from an older copy of its disk (docs/internals/raft.md, "A member with an older
 * disk"). The leader's heartbeats then commit an index that the follower does not have, which is fatal to the core.
 */
export class LostEntriesRecovery {
  #hasLostEntries = false

  constructor(
    private readonly core: Pick<RaftCore, 'lastIndex' | 'resetProgress'>,
    private readonly logger: Logger,
  ) {}

  /** Handles an incoming message, and returns what the core is to get. */
  receive(m: PeerMessage): PeerMessage {
    if (m.hasLostEntries) this.core.resetProgress(m.from)
    if (m.type !== 'MsgHeartbeat') return m
    const { lastIndex } = this.core
    const hasLostEntries = m.commit > lastIndex
    if (hasLostEntries && !this.#hasLostEntries) this.logger.warn(LOST_ENTRIES_WARNING, { lastIndex, commit: m.commit })
    this.#hasLostEntries = hasLostEntries
    return hasLostEntries ? { ...m, commit: 0 } : m
  }

  /** Adds this member's state to an outgoing message. */
  annotate(m: PeerMessage): PeerMessage {
    return this.#hasLostEntries && m.type === 'MsgHeartbeatResp' ? { ...m, hasLostEntries: true } : m
  }
}
