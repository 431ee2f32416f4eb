import { Emitter } from '../common/index.js'
import type { Logger } from '../common/log.js'
import type { LeadershipEvent } from './contract.js'
import { type Entry, NONE, type RaftId, type Ready } from './core/index.js'

interface Hooks {
  readonly logger: Logger
  /** Called when another member leads, or none does any more. */
  readonly leaderChanged: () => void
  /** Called when this member has lost leadership, after the listeners. */
  readonly lost: () => void
}

/** Which member leads, as far as this one knows, and whether that is this member itself. */
export class Leadership {
  leader: RaftId = NONE
  role: 'follower' | 'preCandidate' | 'candidate' | 'leader' = 'follower'
  term = 0
  /**
   * Whether this member leads and has applied everything from before its election. Only then does it accept proposals,
   * since a new leader does not know the cluster's state before.
   */
  isReady = false
  /** The term in which this member was elected; 0 while it does not lead. */
  #electedIn = 0
  readonly #events = new Emitter<LeadershipEvent>()

  constructor(private readonly hooks: Hooks) {}

  on(listener: (event: LeadershipEvent) => void): () => void {
    listener({ leading: this.isReady, term: this.term })
    return this.#events.on(listener)
  }

  /** Tracks leader, role and term. A loss of leadership is emitted before any pending proposal settles. */
  observe(ready: Ready): void {
    const { logger, leaderChanged, lost } = this.hooks
    if (ready.hardState) this.term = ready.hardState.term
    if (ready.softState) {
      const { lead, role } = ready.softState
      if (lead !== this.leader) {
        leaderChanged()
        if (lead === NONE) logger.info('raft has no leader', { term: this.term })
        else if (role !== 'leader') logger.info('raft has a new leader', { term: this.term, leader: lead })
      }
      this.leader = lead
      this.role = role
    }
    const leads = this.role === 'leader'
    if (this.#electedIn !== 0 && (!leads || this.term !== this.#electedIn)) {
      logger.info('raft leadership lost', { term: this.#electedIn, leader: this.leader })
      this.#electedIn = 0
      this.end()
      lost()
    }
    if (leads && this.#electedIn === 0) {
      this.#electedIn = this.term
      logger.info('raft leadership won', { term: this.term })
    }
  }

  /** The first applied entry of its own term tells a leader that it has applied all earlier ones. */
  applied(e: Entry): void {
    if (this.isReady || this.#electedIn === 0 || e.term !== this.#electedIn) return
    this.isReady = true
    this.#events.emit({ leading: true, term: this.term })
  }

  /** To be called when this member stops. */
  end(): void {
    if (!this.isReady) return
    this.isReady = false
    this.#events.emit({ leading: false, term: this.term })
  }
}
