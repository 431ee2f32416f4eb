import type { Clock } from '../common/index.js'
import type { Logger } from '../common/log.js'
import type { PeerMessage, StateMachine } from './contract.js'

/** The least time between two compactions, in ms. One that a snapshot transfer holds back has to be repeated. */
const RETRY_MS = 2_000

export interface OlderMemberHooks {
  readonly stateMachine: Pick<StateMachine, 'lastTaskChangeIndex'>
  readonly clock: Clock
  readonly logger: Logger
  /** The first entry that is still in the log. */
  readonly firstIndex: () => number
  /** Takes a snapshot, and drops all entries before it. */
  readonly compact: () => void
}

/**
 * Keeps entries with a `TaskChange` from members before 0.4.0, which would skip those actions. None is written while such
 * a member exists, but one that joins would get the earlier ones from the log. It gets a snapshot instead.
 */
export class OlderMembers {
  #compactedMs = Number.NEGATIVE_INFINITY

  constructor(private readonly hooks: OlderMemberHooks) {}

  /** Whether the core may see the message. A rejected append makes the leader send earlier entries. */
  admits(m: PeerMessage): boolean {
    if (!isRejection(m) || m.knowsTaskChanges) return true
    const { stateMachine, clock, logger, firstIndex, compact } = this.hooks
    const index = stateMachine.lastTaskChangeIndex?.() ?? 0
    if (m.rejectHint >= index || firstIndex() > index) return true
    // The member rejects the next append too, which follows a heartbeat.
    if (clock.monotonic() - this.#compactedMs < RETRY_MS) return false
    this.#compactedMs = clock.monotonic()
    logger.info('compacting the raft log for a member with an older version', { raftId: m.from })
    compact()
    return false
  }

  /** Adds this member's version to an outgoing message. */
  annotate(m: PeerMessage): PeerMessage {
    return isRejection(m) ? { ...m, knowsTaskChanges: true } : m
  }
}

const isRejection = (m: PeerMessage): boolean => m.type === 'MsgAppResp' && m.reject
