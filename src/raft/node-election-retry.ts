import type { Clock, Rng, Timer } from '../common/index.js'
import { type Message, NONE, type RaftId } from './core/index.js'

/** What the repetition of campaigns needs of the node. */
export interface ElectionRetryHooks {
  readonly clock: Clock
  readonly rng: Rng
  /** One tick, in ms. The first wait takes one to two of them. */
  readonly tickMs: number
  /** The longest wait, in ms: the election timeout, after which the core asks again anyway. */
  readonly maxMs: number
  /** Called when the backoff has elapsed. */
  due(): void
}

/** The state of the core, after all its Readies were carried out. */
export interface RoleState {
  readonly role: 'follower' | 'preCandidate' | 'candidate' | 'leader'
  readonly lead: RaftId
  readonly term: number
  /** Whether this member has a vote and is not the only one. */
  readonly amongVoters: boolean
}

/**
 * Soon repeats campaigns without a result (docs/internals/raft.md, "Split votes"). The core would wait for another whole election
 * timeout. Here the wait is random, short at first, and doubles with each attempt:
 *
 *     pre-candidate, no majority yet ──────────────────┐
 *     candidate, refused by some, neither won nor lost ├──wait──> pre-vote for the next term
 *     candidate that lost, and no leader is heard of ──┘
 *
 * A candidate waits for its own disk and for those of the voters as long as they take: only a refusal, which comes
 * after both, starts its wait. The core always campaigns first, so nobody asks before it has missed its leader for an
 * election timeout.
 */
export class ElectionRetry {
  #timer: Timer | null = null
  #due = false
  /** How many campaigns were repeated since a leader was last known. */
  #tries = 0
  /** The term of this member's newest campaign that a voter refused. */
  #refusedTerm = 0
  /** The reason for the present wait. Another reason begins a new wait. */
  #waitCause = ''

  constructor(private readonly hooks: ElectionRetryHooks) {}

  /** To be called with each message before the core gets it. */
  observe(m: Message, role: RoleState['role'], term: number): void {
    if (m.type === 'MsgVoteResp' && m.reject && role === 'candidate' && m.term === term) this.#refusedTerm = term
  }

  /** True if the member is to campaign now. */
  shouldCampaign(s: RoleState): boolean {
    if (s.lead !== NONE) this.#tries = 0
    const cause = this.#cause(s)
    if (cause !== this.#waitCause) this.cancel()
    if (cause === '') return false
    this.#waitCause = cause
    if (this.#due) {
      this.#tries++
      this.cancel()
      return true
    }
    this.#timer ??= this.hooks.clock.after(this.#waitMs(), () => {
      this.#due = true
      this.hooks.due()
    })
    return false
  }

  /** Why a campaign is to be repeated; empty if none is. */
  #cause({ role, lead, term, amongVoters }: RoleState): string {
    if (!amongVoters || lead !== NONE) return ''
    if (role === 'preCandidate') return `pre-vote ${term}`
    return term === this.#refusedTerm ? `vote ${term}` : ''
  }

  #waitMs(): number {
    const { tickMs, maxMs, rng } = this.hooks
    return Math.min(tickMs * 2 ** this.#tries, maxMs) * (1 + rng.random())
  }

  cancel(): void {
    this.#timer?.cancel()
    this.#timer = null
    this.#due = false
    this.#waitCause = ''
  }
}
