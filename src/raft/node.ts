import { join } from 'node:path'
import type { RaftMember, RaftMembership, StoreAction } from '#proto'
import { conflict, Emitter, invariant, ShoalError, type Timer, unavailable } from '../common/index.js'
import type { Logger } from '../common/log.js'
import type {
  DiskPressure,
  LeadershipEvent,
  LogTail,
  PeerMessage,
  ProposalOptions,
  ProposalOutcome,
  RaftInbox,
  RaftNode,
  RaftNodeModules,
  RaftNodeOptions,
  RaftNodeStatus,
  RaftTransport,
} from './contract.js'
import {
  APPEND_THREAD,
  APPLY_THREAD,
  createCore,
  decodeConfChange,
  type Entry,
  type Message,
  NONE,
  type RaftCore,
  type RaftId,
  type Ready,
} from './core/index.js'
import { coreLogger } from './core-logger.js'
import { type Disk, DurableLog } from './log/index.js'
import { forceNewCluster, initialLog } from './node-bootstrap.js'
import { MembershipChanges } from './node-changes.js'
import { DiskSpaceMonitor } from './node-disk-space.js'
import { ElectionRetry, type RoleState } from './node-election-retry.js'
import { FormatUpdater } from './node-format.js'
import { Leadership } from './node-leadership.js'
import { LeadershipTransfer } from './node-leadership-transfer.js'
import { LostEntriesRecovery } from './node-lost-entries.js'
import { Members } from './node-membership.js'
import { Proposals } from './node-proposals.js'
import { Reads } from './node-reads.js'
import { readPieces, Snapshots } from './node-snapshots.js'
import { AppendWorker, afterOwnVote } from './node-storage.js'
import { readTail } from './node-tail.js'
import { TimerDelay } from './node-timer-delay.js'
import {
  APPEND_MESSAGE_BYTES,
  APPLY_BYTES,
  CHANGE_DEADLINE_ELECTIONS,
  ENTRY_BYTES_TARGET,
  FREE_CHECK_MS,
  INBOX_BYTES_MAX,
  INFLIGHT_BYTES,
  INFLIGHT_MESSAGES,
  LOOP_BUDGET_MAX_MS,
  LOOP_BUDGET_MS,
  NO_LEADER_GRACE_MS,
  OBJECTS_PER_ELECTION_TICK,
  READ_RETRY_FACTOR,
  RETAINED_LOG_BYTES,
  RETAINED_LOG_BYTES_WHILE_SENDING,
  SIZED_ELECTION_TICKS_MAX,
  snapshotLogBytes,
  UNCOMMITTED_BYTES_MAX,
} from './options.js'
import { messageBytes } from './transport/wire.js'

/** What differs between a real process and a simulation. */
export interface RaftPlatform {
  readonly disk: Disk
  /**
   * Runs `fn` soon, after everything that is already waiting (network, disk) was handled. Calls have to keep their
   * order.
   */
  readonly defer: (fn: () => void) => void
  readonly randomBytes?: (length: number) => Uint8Array
}

/**
 * One Raft member: the loop that connects core, log and transport (docs/internals/raft.md). Every event is queued, and wakes the
 * loop. One iteration steps the received messages, then ticks, proposes, requests reads, and processes the core's
 * Readies. It never awaits: disk and network run concurrently, and wake it again.
 */
export class Member implements RaftNode {
  readonly #logger: Logger
  #state: 'new' | 'running' | 'stopped' = 'new'
  #log!: DurableLog
  #core!: RaftCore
  #transport!: RaftTransport
  #members!: Members
  #proposals!: Proposals
  #reads!: Reads
  #appends!: AppendWorker
  #snapshots!: Snapshots
  #changes!: MembershipChanges
  #electionRetry!: ElectionRetry
  #transfer!: LeadershipTransfer
  #diskSpace!: DiskSpaceMonitor
  #lostEntries!: LostEntriesRecovery
  #format!: FormatUpdater

  #inbox: PeerMessage[] = []
  #inboxBytes = 0
  #unreachable = new Set<RaftId>()
  #timerDelay!: TimerDelay
  #ticks = 0
  #wakePending = false
  #timers: Timer[] = []
  #lastTickAt = 0
  /** When the loop last had to leave work for its next turn; null if it has none. */
  #interruptedAt: number | null = null

  #applied = 0
  #commit = 0
  #leaderSeenAt = 0
  #removalNotified = false
  #isTransferringForSpace = false

  readonly #leadership: Leadership
  readonly #removed = new Emitter<void>()
  readonly #failed = new Emitter<ShoalError>()
  readonly #statusChanged = new Emitter<RaftNodeStatus>()
  #lastStatus: readonly unknown[] = []

  constructor(
    private readonly options: RaftNodeOptions,
    private readonly modules: RaftNodeModules,
    private readonly platform: RaftPlatform,
  ) {
    this.#logger = modules.logger.child({ component: 'raft' })
    this.#leadership = new Leadership({
      logger: this.#logger,
      leaderChanged: () => this.#reads.retry(),
      lost: () => {
        this.#proposals.lose('leadershipLost')
        this.#snapshots.abortSending()
        this.#changes.lost()
      },
    })
  }

  get raftId(): RaftId {
    return this.#state === 'new' ? NONE : this.#log.raftId
  }

  // ------------------------------------------------------------ start and stop

  async start(): Promise<void> {
    const { options, modules, platform } = this
    if (this.#state !== 'new') throw conflict('raftStarted', 'this raft member was already started; make a new one')
    const log = await DurableLog.open({
      dir: join(options.dir),
      nodeId: options.nodeId,
      kek: options.kek,
      disk: platform.disk,
      logger: this.#logger,
      keepOldSnapshots: options.keepOldSnapshots,
      init: initialLog(options, modules.rng),
      // This includes a change of the key and a snapshot. A member that continued without a log would answer heartbeats
      // and do nothing else.
      failed: (e) => this.#fail(e),
      ...(platform.randomBytes ? { randomBytes: platform.randomBytes } : {}),
    })
    try {
      const self: RaftMember = { raftId: log.raftId, nodeId: options.nodeId, address: options.advertiseAddress }
      if (options.bootstrap?.kind === 'forceNewCluster') await forceNewCluster(log, self, this.#logger)
      this.#log = log
      await this.#assemble(self)
    } catch (e) {
      await log.close()
      throw e
    }
  }

  async #assemble(self: RaftMember): Promise<void> {
    const { options, modules } = this
    const { clock, stateMachine } = modules
    const log = this.#log
    const { confState, hardState } = log.initialState()
    this.#members = new Members(log.membership, confState)
    this.#diskSpace = new DiskSpaceMonitor({
      dir: options.dir,
      log,
      logger: this.#logger,
      voters: () => this.#members.confState.voters,
      reachable: (id) => this.#transport.reachable(id),
    })
    if (log.snapshotIndex > 0) await stateMachine.restore(log.snapshotIndex, readPieces(log))
    this.#applied = log.snapshotIndex
    this.#leadership.term = hardState.term
    this.#commit = hardState.commit
    this.#core = createCore({
      id: log.raftId,
      electionTick: options.electionTick,
      heartbeatTick: options.heartbeatTick,
      storage: log,
      applied: log.snapshotIndex,
      asyncStorageWrites: true,
      maxSizePerMsg: APPEND_MESSAGE_BYTES,
      maxCommittedSizePerReady: APPLY_BYTES,
      maxUncommittedEntriesSize: UNCOMMITTED_BYTES_MAX,
      maxInflightMsgs: INFLIGHT_MESSAGES,
      maxInflightBytes: INFLIGHT_BYTES,
      checkQuorum: true,
      preVote: true,
      readOnlyOption: 'safe',
      disableProposalForwarding: true,
      disableConfChangeValidation: false,
      stepDownOnRemoval: true,
      random: () => modules.rng.random(),
      logger: coreLogger(this.#logger, {
        own: log.raftId,
        isKnown: (id) => this.#members.isKnown(id),
        hostnameOf: (id) => modules.hostnameOf?.(this.#members.get(id)?.nodeId ?? ''),
      }),
    })
    this.#lostEntries = new LostEntriesRecovery(this.#core, this.#logger)
    this.#format = new FormatUpdater({ stateMachine, log, clock, logger: this.#logger })
    this.#proposals = new Proposals(log.raftId, log.boots, clock)
    this.#reads = new Reads(log.raftId, log.boots, options.electionTick * READ_RETRY_FACTOR)
    this.#changes = new MembershipChanges({
      own: log.raftId,
      core: this.#core,
      members: this.#members,
      clock,
      rng: modules.rng,
      logger: this.#logger,
      deadlineMs: options.tickMs * options.electionTick * CHANGE_DEADLINE_ELECTIONS,
      reachable: (id) => this.#transport.reachable(id),
      leading: () => this.#leadership.isReady,
      leaderAddress: () => this.leaderAddress(),
      transferLeadership: () => this.transferLeadership(),
      proposed: () => this.#wake(),
    })
    this.#timerDelay = new TimerDelay(options, this.#logger)
    this.#electionRetry = new ElectionRetry({
      clock,
      rng: modules.rng,
      tickMs: options.tickMs,
      maxMs: options.tickMs * options.electionTick,
      due: () => this.#wake(),
    })
    this.#transfer = new LeadershipTransfer({
      own: log.raftId,
      core: this.#core,
      members: this.#members,
      clock,
      electionMs: options.tickMs * options.electionTick,
      heartbeatTick: options.heartbeatTick,
      reachable: (id) => this.#transport.reachable(id),
      isDiskFull: (id) => this.#diskSpace.isFullOn(id, this.#leadership.term),
      roleState: () => this.#roleState(),
      transferRequested: () => this.#wake(),
    })
    const { snapshotInterval } = options
    this.#snapshots = new Snapshots({
      log,
      members: this.#members,
      stateMachine,
      logger: this.#logger,
      transport: () => this.#transport,
      interval: typeof snapshotInterval === 'number' ? () => snapshotInterval : snapshotInterval,
      logBytes: () => snapshotLogBytes(log.snapshotBytes),
      keep: {
        entries: options.entriesForSlowFollowers,
        bytes: RETAINED_LOG_BYTES,
        bytesWhileSent: RETAINED_LOG_BYTES_WHILE_SENDING,
      },
      applied: () => this.#applied,
      isNeeded: (id) => this.#isNeeded(id),
      received: (m) => this.#receive([m]),
      sent: (to, ok) => {
        if (this.#state !== 'running') return
        this.#core.reportSnapshot(to, ok)
        this.#wake()
      },
      installed: (index) => {
        this.#applied = index
        this.#format.update()
        this.#reads.retry() // as after a membership change
        this.#membersChanged()
      },
    })
    this.#appends = new AppendWorker({
      log,
      install: (m) => this.#snapshots.install(m),
      written: (responses) => {
        if (this.#state !== 'running') return
        this.#dispatch(responses)
        this.#wake()
      },
      failed: (e) => this.#fail(e),
      defer: this.platform.defer,
    })
    const inbox: RaftInbox = {
      receive: (messages) => this.#receive(messages),
      receiveSnapshot: (m, described) => this.#snapshots.receive(m, described),
      unreachable: (id) => {
        this.#unreachable.add(id)
        this.#wake()
      },
      removed: () => this.#notifyRemoved(),
    }
    this.#transport = modules.transport(self, inbox)
    this.#state = 'running'
    this.#lastTickAt = clock.monotonic()
    this.#leaderSeenAt = this.#lastTickAt
    this.#timers.push(clock.every(options.tickMs, () => this.#onTimer()))
    this.#timers.push(clock.every(FREE_CHECK_MS, () => void this.#checkDiskSpace()))
    void this.#checkDiskSpace()
    this.#membersChanged()
    this.#campaignAlone()
    this.#wake()
  }

  async stop(): Promise<void> {
    if (this.#state !== 'running') return
    if (this.#leadership.role === 'leader' && this.#members.confState.voters.length > 1 && !this.#transfer.refused)
      // This saves the others an election timeout. If no member can take over, they will hold an election.
      await this.transferLeadership().catch((e) =>
        this.#logger.info('failed to transfer leadership', { error: String(e) }),
      )
    await this.#halt(unavailable('raftStopped', 'this raft member stopped'))
  }

  async #halt(reason: ShoalError): Promise<void> {
    if (this.#state !== 'running') return
    this.#state = 'stopped'
    for (const t of this.#timers) t.cancel()
    this.#timers = []
    this.#electionRetry.cancel()
    this.#leadership.end()
    this.#proposals.stop()
    this.#reads.fail(reason)
    this.#changes.fail(reason)
    this.#transfer.stop(reason)
    await this.#transport.close()
    await this.#snapshots.stop()
    await this.#appends.stop()
    await this.#log.close()
  }

  /**
   * A failed write or fsync is final (docs/internals/raft.md, "Guarantees"): nobody knows what is on disk until it is read again.
   */
  #fail(caught: unknown): void {
    if (caught instanceof Error && caught.name === 'InvariantError') throw caught
    const error = ShoalError.from(caught)
    if (this.#state !== 'running') return
    this.#logger.error('raft log failed; this member stops', { error: error.message })
    this.#halt(error).then(
      () => this.#failed.emit(error),
      () => this.#failed.emit(error),
    )
  }

  /** A leader without disk space transfers leadership to a member that has some. If none has, it stays. */
  async #checkDiskSpace(): Promise<void> {
    await this.#diskSpace.check()
    if (!this.#diskSpace.isFull || !this.#leadership.isReady || this.#isTransferringForSpace) return
    const to = this.#transfer.successorWithSpace()
    if (to === undefined) return
    this.#logger.warn('the disk is full: transferring leadership', { raftId: to })
    this.#isTransferringForSpace = true
    // The next check tries again.
    await this.transferLeadership(to).catch((e) =>
      this.#logger.warn('failed to transfer leadership', { error: String(e) }),
    )
    this.#isTransferringForSpace = false
  }

  // ------------------------------------------------------------ the loop

  #wake(): void {
    if (this.#wakePending || this.#state !== 'running') return
    this.#wakePending = true
    this.platform.defer(() => {
      this.#wakePending = false
      this.#iterate()
    })
  }

  #receive(messages: readonly PeerMessage[]): void {
    if (this.#state !== 'running') return
    for (const m of messages) {
      const bytes = messageBytes(m)
      // Raft sends appends again. Heartbeats and votes are small, and always accepted.
      if (m.type === 'MsgApp' && this.#inboxBytes + bytes > INBOX_BYTES_MAX) continue
      this.#inbox.push(m)
      this.#inboxBytes += bytes
    }
    this.#wake()
  }

  /**
   * Of the ticks missed in a stall of this process, only enough for a heartbeat are replayed. The others' messages of
   * that time are still unread, so it must count neither against the leader nor against the leader's quorum.
   */
  #onTimer(): void {
    const { tickMs, electionTick, heartbeatTick } = this.options
    const now = this.modules.clock.monotonic()
    this.#timerDelay.fired(now, this.#extraElectionTicks())
    const due = Math.floor((now - this.#lastTickAt + tickMs / 4) / tickMs)
    if (due <= 0) return
    if (due >= electionTick) this.#lastTickAt = now
    else this.#lastTickAt += due * tickMs
    this.#ticks = Math.min(this.#ticks + due, heartbeatTick + 1, electionTick - 1)
    this.#wake()
  }

  #extraElectionTicks(): number {
    const sized = Math.floor((this.modules.stateMachine.objectCount?.() ?? 0) / OBJECTS_PER_ELECTION_TICK)
    const starved = this.options.electionTick + this.#timerDelay.starvationTicks
    return Math.max(0, Math.min(Math.max(sized, starved), SIZED_ELECTION_TICKS_MAX) - this.options.electionTick)
  }

  #iterate(): void {
    if (this.#state !== 'running') return
    const core = this.#core
    const inbox = this.#inbox
    this.#inbox = []
    this.#inboxBytes = 0
    for (const m of inbox) {
      this.#transfer.recordMessage(m.from)
      this.#diskSpace.observe(m)
      this.#electionRetry.observe(m, this.#leadership.role, this.#leadership.term)
      this.#step(this.#lostEntries.receive(m))
    }
    for (const id of this.#unreachable) core.reportUnreachable(id)
    this.#unreachable.clear()
    const ticks = this.#ticks
    this.#ticks = 0
    for (let i = 0; i < ticks; i++) core.tick(this.#extraElectionTicks())
    this.#drain()
    if (ticks > 0) this.#everyTick(ticks)
    this.#flushProposals()
    this.#reads.request(this.#leadership.leader, (context) => core.readIndex(context))
    this.#drain()
    if (this.#electionRetry.shouldCampaign(this.#roleState())) {
      core.campaign()
      this.#drain()
    }
    if (this.#log.reserveUsedPercent === 0) this.#snapshots.maybeTake()
    this.#transfer.afterIteration()
    this.#emitStatus()
  }

  #roleState(): RoleState {
    const { voters } = this.#members.confState
    const amongVoters = voters.length > 1 && this.#members.isVoter(this.#log.raftId)
    return { role: this.#leadership.role, lead: this.#leadership.leader, term: this.#leadership.term, amongVoters }
  }

  #step(m: Message): void {
    const refused = this.#core.step(m)
    if (refused !== null) this.#logger.debug('raft message refused', { type: m.type, raftId: m.from, refused })
  }

  /**
   * Carries out the core's Readies. If there is much to do (a start applies thousands of entries), it continues in the
   * next turn, after what has arrived meanwhile.
   */
  #drain(): void {
    const { clock } = this.modules
    const begun = clock.monotonic()
    const budgetMs = Math.max(LOOP_BUDGET_MS, Math.min(LOOP_BUDGET_MAX_MS, begun - (this.#interruptedAt ?? begun)))
    this.#interruptedAt = null
    while (this.#state === 'running' && this.#core.hasReady()) {
      if (clock.monotonic() - begun > budgetMs) {
        this.#interruptedAt = clock.monotonic()
        this.#wake()
        return
      }
      this.#processReady(this.#core.ready())
    }
  }

  #processReady(ready: Ready): void {
    if (ready.hardState) this.#commit = ready.hardState.commit
    this.#leadership.observe(ready)
    if (ready.readStates.length > 0) this.#reads.handleReadStates(ready.readStates)
    this.#dispatch(afterOwnVote(ready.messages))
    this.#reads.applied(this.#applied)
  }

  /** Passes messages on: to this member's disk, state machine or core, or to the other members. */
  #dispatch(messages: readonly Message[]): void {
    const out: Message[] = []
    const writes: Message[] = []
    for (const m of messages) {
      if (m.to === APPEND_THREAD) writes.push(m)
      else if (m.to === APPLY_THREAD) this.#apply(m)
      else if (m.to === this.#log.raftId) this.#step(m)
      else if (m.type === 'MsgSnap') this.#snapshots.send(m)
      // Another member's request is not forwarded under its id, since a transport authenticates only its own member.
      // The sender retries.
      else if (m.from === this.#log.raftId) out.push(m)
    }
    if (out.length > 0) this.#transport.send(out.map((m) => this.#annotate(this.#withDurableCommit(m))))
    for (const m of writes) this.#appends.push(m, out.length > 0)
  }

  #annotate(m: Message): PeerMessage {
    return this.#lostEntries.annotate(this.#diskSpace.annotate(m))
  }

  /**
   * Withholds the commit index of a membership change until it is on this disk. A removed member deletes its state, and
   * a leader that lost the removal in a crash might need its vote.
   */
  #withDurableCommit(m: Message): Message {
    const { pendingConfIndex } = this.#core
    if (m.commit < pendingConfIndex || this.#log.hardState.commit >= pendingConfIndex) return m
    return { ...m, commit: pendingConfIndex - 1 }
  }

  #apply(m: Message): void {
    const { stateMachine } = this.modules
    for (const e of m.entries) {
      invariant(e.index === this.#applied + 1, `raft: entry ${e.index} committed after ${this.#applied}`)
      if (e.type !== 'normal') this.#applyChange(e)
      else if (e.data.length > 0) {
        const { proposals, applied } = this.#proposals.read(e.data)
        stateMachine.apply(e.index, proposals)
        this.#applied = e.index
        applied(e.index)
      }
      this.#applied = e.index
      this.#leadership.applied(e)
    }
    this.#format.update()
    this.#dispatch(m.responses)
    this.#campaignAlone()
  }

  #applyChange(e: Entry): void {
    invariant(e.type !== 'normal', 'raft: a normal entry is no conf change')
    const change = decodeConfChange(e.data, e.type)
    this.#members.apply(change, this.#core.applyConfChange(change))
    this.#applied = e.index
    // The core drops responses from members that it does not know yet. A new member does not even know the leader.
    this.#reads.retry()
    this.#appends.whenCommitted(e.index, () => {
      this.#membersChanged()
      this.#changes.applied(change)
      if (this.#members.isRemoved(this.#log.raftId)) this.#notifyRemoved()
    })
  }

  /** The only voter need not wait for an election timeout, once it has applied what it knows to be committed. */
  #campaignAlone(): void {
    if (this.#leadership.leader !== NONE || this.#leadership.role !== 'follower' || this.#applied < this.#commit) return
    const { voters, votersOutgoing } = this.#members.confState
    if (voters.length === 1 && votersOutgoing.length === 0 && this.#members.isVoter(this.#log.raftId))
      this.#core.campaign()
  }

  #membersChanged(): void {
    const { raftId, joined } = this.#log
    const { members, removed } = this.#members.membership
    const known = new Map<RaftId, RaftMember>()
    // Until this member's own addition is applied, its log knows fewer members than the join response listed.
    if (this.#members.get(raftId) === undefined)
      for (const m of joined.members) if (!this.#members.isRemoved(m.raftId)) known.set(m.raftId, m)
    for (const m of members) known.set(m.raftId, m)
    this.#transport.setMembers([...known.values()], [...new Set([...removed, ...joined.removed])])
  }

  #flushProposals(): void {
    if (!this.#proposals.waiting || !this.#leadership.isReady) return
    // While a write is in flight, new proposals are gathered for the next one. So the number of entries for each fsync
    // rises with the load.
    if (this.#appends.busy && this.#proposals.waitingBytes < ENTRY_BYTES_TARGET) return
    this.#proposals.flush((entries) => {
      if (this.#core.proposeBatch(entries) === null) return 'taken'
      return this.#core.status().leadTransferee !== NONE || this.#leadership.role !== 'leader'
        ? 'notLeader'
        : 'overloaded'
    })
  }

  #everyTick(ticks: number): void {
    const now = this.modules.clock.monotonic()
    this.#reads.tick(ticks)
    this.#appends.flushCommit()
    if (this.#leadership.leader !== NONE) this.#leaderSeenAt = now
    else if (now - this.#leaderSeenAt > NO_LEADER_GRACE_MS) this.#reads.noLeader()
    this.#transfer.tick(ticks, now)
    if (this.#leadership.isReady) this.#changes.checkLearners(now)
  }

  // ------------------------------------------------------------ proposals and reads

  propose(actions: readonly StoreAction[], options?: ProposalOptions): Promise<ProposalOutcome> {
    const refused = (reason: 'notLeader' | 'diskFull' | 'stopped'): Promise<ProposalOutcome> =>
      Promise.resolve({ result: 'refused', reason })
    if (this.#state !== 'running') return refused('stopped')
    if (!this.#leadership.isReady) return refused('notLeader')
    if (!options?.mayUseReserve && this.diskPressure() !== 'none') return refused('diskFull')
    const outcome = this.#proposals.add(actions, options?.deadlineMs, options?.encoded)
    this.#wake()
    return outcome
  }

  diskPressure(): DiskPressure {
    return this.#state === 'running' ? this.#diskSpace.pressure(this.#leadership.term) : 'none'
  }

  readBarrier(signal?: AbortSignal): Promise<void> {
    if (this.#state !== 'running') return Promise.reject(unavailable('raftStopped', 'this raft member is not running'))
    const done = this.#reads.barrier(signal)
    if (this.#leadership.leader === NONE && this.modules.clock.monotonic() - this.#leaderSeenAt > NO_LEADER_GRACE_MS)
      this.#reads.noLeader()
    this.#wake()
    return done
  }

  // ------------------------------------------------------------ status and events

  onLeadership(listener: (event: LeadershipEvent) => void): () => void {
    return this.#leadership.on(listener)
  }
  onRemoved(listener: () => void): () => void {
    return this.#removed.on(listener)
  }
  onFailed(listener: (error: ShoalError) => void): () => void {
    return this.#failed.on(listener)
  }
  onStatus(listener: (status: RaftNodeStatus) => void): () => void {
    return this.#statusChanged.on(listener)
  }

  status(): RaftNodeStatus {
    const running = this.#state === 'running'
    const { leader, term } = this.#leadership
    return {
      raftId: this.raftId,
      leader: running ? leader : NONE,
      leading: this.#leadership.isReady,
      role: this.#leadership.role,
      term,
      commit: this.#commit,
      applied: this.#applied,
      members: (this.#state === 'new' ? [] : this.#members.list).map((m) => ({
        ...m,
        reachable: running && this.#transport.reachable(m.raftId),
        learner: this.#members.isLearner(m.raftId),
      })),
      ...(running && this.#isLeaderDiskFull() && { isLeaderDiskFull: true }),
      ...(running && this.#diskSpace.quorumReserveUsedPercent(leader, term) > 0 && { isQuorumDiskFull: true }),
    }
  }

  tail(count: number): LogTail {
    if (this.#state !== 'running') throw unavailable('raftStopped', 'this raft member is not running')
    return readTail(this.#log, count)
  }

  matchIndex(raftId: RaftId): number {
    return this.#state === 'running' ? (this.#core.status().progress.get(raftId)?.match ?? 0) : 0
  }

  #isLeaderDiskFull(): boolean {
    const { leader, term } = this.#leadership
    return leader === this.raftId ? this.#diskSpace.isFull : this.#diskSpace.isFullOn(leader, term) === true
  }

  membership(): RaftMembership {
    return this.#state === 'new' ? { members: [], removed: [] } : this.#members.membership
  }

  leaderAddress(): string | null {
    if (this.#state !== 'running' || this.#leadership.leader === NONE) return null
    return (
      this.#members.get(this.#leadership.leader)?.address ??
      this.#log.joined.members.find((m) => m.raftId === this.#leadership.leader)?.address ??
      null
    )
  }

  #emitStatus(): void {
    if (this.#statusChanged.size === 0) return
    // This runs after every message, so the status is built only if it has changed.
    const { leader, isReady, term } = this.#leadership
    const key: unknown[] = [this.#state, leader, isReady, term]
    for (const { raftId, nodeId, address } of this.#members.list)
      key.push(raftId, nodeId, address, this.#transport.reachable(raftId), this.#members.isLearner(raftId))
    if (key.length === this.#lastStatus.length && key.every((value, i) => value === this.#lastStatus[i])) return
    this.#lastStatus = key
    this.#statusChanged.emit(this.status())
  }

  #notifyRemoved(): void {
    if (this.#removalNotified || this.#state !== 'running') return
    this.#removalNotified = true
    this.#logger.warn('this raft member was removed from the cluster', { raftId: this.#log.raftId })
    this.#removed.emit()
  }

  // ------------------------------------------------------------ membership

  addMember(nodeId: string, address: string, incarnation = ''): Promise<RaftMember> {
    return this.#whileRunning(() => this.#changes.add(nodeId, address, incarnation))
  }

  removeMember(raftId: RaftId, options?: { readonly force?: boolean }): Promise<void> {
    return this.#whileRunning(() => this.#changes.remove(raftId, options?.force ?? false))
  }

  canRemove(raftId: RaftId): boolean {
    return this.#state === 'running' && this.#changes.canRemove(raftId)
  }

  updateAddress(address: string): Promise<void> {
    return this.#whileRunning(() => this.#changes.updateAddress(address))
  }

  #whileRunning<T>(work: () => Promise<T>): Promise<T> {
    if (this.#state === 'running') return work()
    return Promise.reject(unavailable('raftStopped', 'this raft member is not running'))
  }

  async transferLeadership(to?: RaftId): Promise<void> {
    if (this.#state !== 'running' || this.#leadership.role !== 'leader')
      throw unavailable(
        'notLeader',
        `only the leader hands leadership over; it is at ${this.leaderAddress() ?? 'no known address'}`,
      )
    await this.#transfer.transfer(to)
  }

  /** Whether too few others follow the log, so that nothing is committed until this member does. */
  #isNeeded(id: RaftId): boolean {
    const { progress } = this.#core.status()
    const follows = (voter: RaftId): boolean => {
      if (voter === this.#log.raftId) return true
      const p = progress.get(voter)
      return voter !== id && p?.state === 'replicate' && p.recentActive
    }
    const { voters, votersOutgoing } = this.#members.confState
    return [voters, votersOutgoing].some(
      (ids) => ids.includes(id) && ids.filter(follows).length < Math.floor(ids.length / 2) + 1,
    )
  }

  rotateKek(kek: Uint8Array | null): Promise<void> {
    if (this.#state !== 'running') return Promise.reject(unavailable('raftStopped', 'this raft member is not running'))
    return this.#log.rotateKek(kek)
  }

  derivedKey(purpose: string): Uint8Array {
    if (this.#state !== 'running') throw unavailable('raftStopped', 'this raft member is not running')
    return this.#log.derivedKey(purpose)
  }

  /** Whether this member is announced as leader. The same as status().leading, but at no cost. */
  get leading(): boolean {
    return this.#leadership.isReady
  }

  /** For checkers that look inside a running member; null while there is nothing to see. */
  inspect(): { readonly core: RaftCore; readonly log: DurableLog; readonly members: Members } | null {
    return this.#state === 'running' ? { core: this.#core, log: this.#log, members: this.#members } : null
  }

  longestDelayMs(): number {
    return this.#timerDelay.longestMs
  }

  /** How well fsyncs are shared, and what is still open: for metrics, and for checks of leaks in tests. */
  counters(): {
    readonly writes: number
    readonly entriesWritten: number
    readonly openProposals: number
    readonly openReads: number
  } {
    return {
      writes: this.#appends.writes,
      entriesWritten: this.#appends.entriesWritten,
      openProposals: this.#proposals.open,
      openReads: this.#reads.open,
    }
  }
}
