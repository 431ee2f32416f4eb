import { fail } from './assert.js'
import { hex } from './describe.js'
import { RaftLog } from './log.js'
import { type Draft, draft, NO_BYTES } from './message.js'
import { ReadOnly } from './read-only.js'
import { payloadsSize } from './sizes.js'
import { Tracker } from './tracker.js'
import type { CoreConfig, Entry, HardState, Message, RaftId, ReadState, Role, SoftState } from './types.js'
import { NONE, UNLIMITED } from './types.js'

/**
 * The state of one member, and the steps that change nothing else: changing its role, appending to its log, and sending
 * messages The files beside this one decide about the steps, and take the state as their first argument.
 *
 *                 timeout / order                    quorum of votes
 *     follower ───────────────▶ preCandidate ─▶ candidate ─────────▶ leader
 *        ▲                          │               │                  │
 *        └──────────────────────────┴───────────────┴──────────────────┘
 *                  higher term, a leader of this term, lost vote, no quorum
 */
export class Raft {
  readonly id: RaftId
  readonly log: RaftLog
  readonly tracker: Tracker

  term = 0
  vote: RaftId = NONE
  role: Role = 'follower'
  lead: RaftId = NONE
  /** A learner gets the log, but neither campaigns nor counts. */
  isLearner = false

  /** Messages that may be sent at once. */
  messages: Message[] = []
  /** Promises that depend on this member's storage. They may be sent only after everything up to now is durable. */
  messagesAfterAppend: Message[] = []
  readStates: ReadState[] = []
  readOnly: ReadOnly
  /** Read requests that came before this leader's first commit. */
  waitingReads: Message[] = []

  /** The member that leadership is being handed over to; NONE if it is not. */
  leadTransferee: RaftId = NONE
  /**
   * No further change of the configuration is accepted before this index is applied. For a new leader, it is an upper
   * estimate.
   */
  pendingConfIndex = 0
  /** Bytes of proposals in the log's uncommitted end. After an election it is a lower estimate. */
  uncommittedBytes = 0

  /** Ticks since a leader was heard or, on the leader, since the last quorum check. */
  electionElapsed = 0
  heartbeatElapsed = 0
  /** A number in [electionTick, 2·electionTick), drawn again at every change of role or term. */
  randomizedElectionTimeout = 0
  /** As given with the last tick. */
  extraElectionTicks = 0

  constructor(readonly config: CoreConfig) {
    this.id = config.id
    this.log = new RaftLog(config.storage, config.logger, config.maxCommittedSizePerReady || config.maxSizePerMsg || 1)
    this.tracker = new Tracker(config.maxInflightMsgs, config.maxInflightBytes)
    this.readOnly = new ReadOnly(config.readOnlyOption)
  }

  get logger() {
    return this.config.logger
  }

  /** What is added to the election timeout now. Campaigns and leadership transfers are not prolonged. */
  get addedTicks(): number {
    return this.lead === NONE || this.leadTransferee !== NONE ? 0 : this.extraElectionTicks
  }

  softState(): SoftState {
    return { lead: this.lead, role: this.role }
  }

  hardState(): HardState {
    return { term: this.term, vote: this.vote, commit: this.log.committed }
  }

  loadState(state: HardState): void {
    if (state.commit < this.log.committed || state.commit > this.log.lastIndex())
      fail(
        `raft ${hex(this.id)}: stored commit ${state.commit} is out of [${this.log.committed}, ${this.log.lastIndex()}]: the log lost entries`,
      )
    this.log.committed = state.commit
    this.term = state.term
    this.vote = state.vote
  }

  /**
   * Whether this member may become leader: it has a vote in its own configuration, and is not about to be replaced by a
   * snapshot.
   */
  isPromotable(): boolean {
    const pr = this.tracker.progress.get(this.id)
    return pr !== undefined && !pr.isLearner && this.log.unstable.snapshot === null
  }

  /** Fills in sender and term, and puts the message into the right outbox. */
  send(m: Draft): void {
    if (m.from === NONE) m.from = this.id
    const type = m.type
    if (type === 'MsgVote' || type === 'MsgVoteResp' || type === 'MsgPreVote' || type === 'MsgPreVoteResp') {
      // A campaign sets its own term: a pre-vote is for the next one, and a response repeats that of the request.
      if (m.term === 0) fail(`raft ${hex(this.id)}: ${type} without a term`)
    } else if (type !== 'MsgProp' && type !== 'MsgReadIndex') {
      // Proposals and reads are forwarded as local messages, since any leader may take them.
      m.term = this.term
    }
    if (type === 'MsgAppResp' || type === 'MsgVoteResp' || type === 'MsgPreVoteResp') {
      this.messagesAfterAppend.push(m)
    } else {
      if (m.to === this.id) fail(`raft ${hex(this.id)}: ${type} to itself`)
      this.messages.push(m)
    }
  }

  /** Forwards a proposal, read or transfer request to the leader, with its original sender. */
  forwardToLeader(m: Message): void {
    const copy = { ...m, to: this.lead, term: 0 }
    this.send(copy)
  }

  becomeFollower(term: number, lead: RaftId): void {
    this.reset(term)
    this.lead = lead
    this.role = 'follower'
    this.logger.info(`${hex(this.id)} became follower at term ${this.term}`)
  }

  becomeCandidate(): void {
    if (this.role === 'leader') fail(`raft ${hex(this.id)}: invalid transition from leader to candidate`)
    this.reset(this.term + 1)
    this.vote = this.id
    this.role = 'candidate'
    this.logger.info(`${hex(this.id)} became candidate at term ${this.term}`)
  }

  /** Changes neither term nor vote nor timeout, since a pre-vote must leave no trace. */
  becomePreCandidate(): void {
    if (this.role === 'leader') fail(`raft ${hex(this.id)}: invalid transition from leader to pre-candidate`)
    this.tracker.resetVotes()
    this.lead = NONE
    this.role = 'preCandidate'
    this.logger.info(`${hex(this.id)} became pre-candidate at term ${this.term}`)
  }

  becomeLeader(): void {
    if (this.role === 'follower') fail(`raft ${hex(this.id)}: invalid transition from follower to leader`)
    this.reset(this.term)
    this.lead = this.id
    this.role = 'leader'
    const own = this.tracker.progress.get(this.id)!
    own.becomeReplicate()
    own.recentActive = true
    // There may be an unapplied change of the configuration anywhere in the log. Looking for it would cost more than
    // waiting.
    this.pendingConfIndex = this.log.lastIndex()
    // An entry of the leader's own term, without which nothing older may be committed (Raft §8).
    if (!this.appendEntries([{ term: 0, index: 0, type: 'normal', data: NO_BYTES }]))
      fail(`raft ${hex(this.id)}: the new leader's empty entry was refused`)
    this.logger.info(`${hex(this.id)} became leader at term ${this.term}`)
  }

  private reset(term: number): void {
    if (this.term !== term) {
      this.term = term
      this.vote = NONE
    }
    this.lead = NONE
    this.electionElapsed = 0
    this.heartbeatElapsed = 0
    this.drawElectionTimeout()
    this.leadTransferee = NONE
    this.tracker.resetVotes()
    const last = this.log.lastIndex()
    for (const [id, pr] of this.tracker.progress) pr.reset(last + 1, id === this.id ? last : 0)
    this.pendingConfIndex = 0
    this.uncommittedBytes = 0
    this.readOnly = new ReadOnly(this.config.readOnlyOption)
    this.waitingReads = []
  }

  private drawElectionTimeout(): void {
    const { electionTick, random } = this.config
    this.randomizedElectionTimeout = electionTick + Math.floor(random() * electionTick)
  }

  /**
   * Appends the entries to the leader's own log. False if the limit of uncommitted bytes forbids it. The leader's own
   * acknowledgement is a message like any other's, and takes the same way: after the write.
   */
  appendEntries(entries: readonly Entry[]): boolean {
    const payload = payloadsSize(entries)
    if (!this.reserveUncommitted(payload)) {
      this.logger.warn(
        `${hex(this.id)} appending new entries to log would exceed uncommitted entry size limit; dropping proposal`,
      )
      return false
    }
    const last = this.log.lastIndex()
    const placed: Entry[] = []
    for (let i = 0; i < entries.length; i++) {
      const { type, data } = entries[i]!
      placed.push({ term: this.term, index: last + 1 + i, type, data })
    }
    const ack = draft('MsgAppResp', this.id)
    ack.index = this.log.append(placed)
    this.send(ack)
    return true
  }

  /**
   * Empty entries always pass: a new leader's first, and the one that leaves a joint configuration. So does a single
   * large one.
   */
  private reserveUncommitted(bytes: number): boolean {
    const limit = this.config.maxUncommittedEntriesSize || UNLIMITED
    if (this.uncommittedBytes > 0 && bytes > 0 && this.uncommittedBytes + bytes > limit) return false
    this.uncommittedBytes += bytes
    return true
  }

  releaseUncommitted(bytes: number): void {
    this.uncommittedBytes = Math.max(0, this.uncommittedBytes - bytes)
  }

  /** Whether the leader has committed an entry in its term. Until then its commit index may be stale. */
  committedInCurrentTerm(): boolean {
    return this.log.termOrZero(this.log.committed) === this.term
  }
}
