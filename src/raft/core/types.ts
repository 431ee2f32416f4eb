/**
 * The types of the Raft core. They mean what raftpb and Ready mean in etcd-io/raft. Everything here is plain data.
 * Indexes and terms are non-negative integers below 2^53; raft ids are integers in [1, 2^53).
 */

/** Identifies a member. It is never used again after a removal. */
export type RaftId = number

/** "No member", which is never a valid id. */
export const NONE: RaftId = 0
/** The target of messages to the worker that appends to the log. No member can have this id. */
export const APPEND_THREAD: RaftId = -1
/** The target of messages to the worker that applies entries. */
export const APPLY_THREAD: RaftId = -2
/** "No limit" for sizes, and the index that an empty quorum has committed. */
export const UNLIMITED = Number.MAX_SAFE_INTEGER

/** What an entry contains: a proposal, or a change of the configuration in one of two encodings. */
export type EntryType = 'normal' | 'confChange' | 'confChangeV2'

/** One place in the log. */
export interface Entry {
  readonly term: number
  readonly index: number
  readonly type: EntryType
  /** Never changed after the entry was made. Empty in a new leader's first entry. */
  readonly data: Uint8Array
}

/** What has to survive a restart beside the entries. */
export interface HardState {
  readonly term: number
  readonly vote: RaftId
  readonly commit: number
}

/** The members and their roles. The lists are sorted ascending, without repetitions. */
export interface ConfState {
  readonly voters: readonly RaftId[]
  readonly votersOutgoing: readonly RaftId[]
  readonly learners: readonly RaftId[]
  readonly learnersNext: readonly RaftId[]
  readonly autoLeave: boolean
}

/** Where a snapshot stands in the log, and the configuration there. */
export interface SnapshotMeta {
  readonly index: number
  readonly term: number
  readonly confState: ConfState
}

/** `data` is opaque to the core. The node stores a file name in it, and tests their state machine. */
export interface Snapshot extends SnapshotMeta {
  readonly data: Uint8Array
}

/** What happens to one member. */
export type ConfChangeType = 'addNode' | 'removeNode' | 'updateNode' | 'addLearnerNode'

/** The change of one member. */
export interface ConfChangeSingle {
  readonly type: ConfChangeType
  readonly nodeId: RaftId
}

/** Whether several changes need a joint configuration, and whether the leader leaves it by itself. */
export type ConfChangeTransition = 'auto' | 'jointImplicit' | 'jointExplicit'

/**
 * Changes that are made together. Without changes and with the transition `auto`, it means to leave the joint
 * configuration.
 */
export interface ConfChange {
  readonly transition: ConfChangeTransition
  readonly changes: readonly ConfChangeSingle[]
  readonly context: Uint8Array
}

/** The types of messages, with etcd's names. */
export type MessageType =
  | 'MsgHup'
  | 'MsgBeat'
  | 'MsgProp'
  | 'MsgApp'
  | 'MsgAppResp'
  | 'MsgVote'
  | 'MsgVoteResp'
  | 'MsgSnap'
  | 'MsgHeartbeat'
  | 'MsgHeartbeatResp'
  | 'MsgUnreachable'
  | 'MsgSnapStatus'
  | 'MsgCheckQuorum'
  | 'MsgTransferLeader'
  | 'MsgTimeoutNow'
  | 'MsgReadIndex'
  | 'MsgReadIndexResp'
  | 'MsgPreVote'
  | 'MsgPreVoteResp'
  | 'MsgStorageAppend'
  | 'MsgStorageAppendResp'
  | 'MsgStorageApply'
  | 'MsgStorageApplyResp'
  | 'MsgForgetLeader'

/** A message. Fields that its type does not use have their zero value (0, false, [], null), never undefined. */
export interface Message {
  readonly type: MessageType
  readonly to: RaftId
  readonly from: RaftId
  readonly term: number
  readonly logTerm: number
  readonly index: number
  readonly entries: readonly Entry[]
  readonly commit: number
  readonly vote: RaftId
  readonly snapshot: Snapshot | null
  readonly reject: boolean
  readonly rejectHint: number
  readonly context: Uint8Array
  /**
   * Only on MsgStorageAppend and MsgStorageApply: messages to be sent or handled once the write, and all before it, are
   * done.
   */
  readonly responses: readonly Message[]
}

/** What a member is at the moment. */
export type Role = 'follower' | 'preCandidate' | 'candidate' | 'leader'

/** What changes often and need not survive a restart. */
export interface SoftState {
  readonly lead: RaftId
  readonly role: Role
}

/** The answer to a read request. */
export interface ReadState {
  /** The commit index at the time of the request. The read can be answered once that much is applied. */
  readonly index: number
  readonly context: Uint8Array
}

/**
 * Everything that is new since the last Ready. Absent parts are null or empty. In synchronous mode, `advance()` has to
 * follow.
 */
export interface Ready {
  readonly softState: SoftState | null
  readonly hardState: HardState | null
  readonly readStates: readonly ReadState[]
  readonly entries: readonly Entry[]
  readonly snapshot: Snapshot | null
  readonly committedEntries: readonly Entry[]
  readonly messages: readonly Message[]
  /** Entries, term or vote have changed: the write has to reach the disk before anything that depends on it is sent. */
  readonly mustSync: boolean
}

/** What `StorageReader` answers if the log was cut there, or has not arrived yet. */
export type StorageFault = 'compacted' | 'unavailable' | 'snapshotTemporarilyUnavailable'

/** The stable log as the core reads it: synchronously, from memory. Returned arrays are never changed afterwards. */
export interface StorageReader {
  initialState(): { hardState: HardState; confState: ConfState }
  firstIndex(): number
  lastIndex(): number
  /** Known for [firstIndex−1, lastIndex]. */
  term(index: number): number | StorageFault
  /** The entries in [lo, hi): at least one, and then as many as fit into `maxBytes` of encoded size. */
  entries(lo: number, hi: number, maxBytes: number): readonly Entry[] | StorageFault
  snapshot(): Snapshot | StorageFault
}

/** Where the core writes its log lines. */
export interface CoreLogger {
  debug(text: string): void
  info(text: string): void
  warn(text: string): void
  error(text: string): void
}

/** How a leader makes sure that it still leads when it answers a read: by asking a quorum, or by its lease. */
export type ReadOnlyOption = 'safe' | 'leaseBased'

/** The settings of a member. `checkConfig` refuses impossible ones. */
export interface CoreConfig {
  readonly id: RaftId
  /**
   * How many ticks without a leader cause an election. The real number is drawn again from [electionTick,
   * 2·electionTick).
   */
  readonly electionTick: number
  readonly heartbeatTick: number
  readonly storage: StorageReader
  /** The index up to which the state machine has applied the log, at a restart; 0 on a first start. */
  readonly applied: number
  readonly asyncStorageWrites: boolean
  /** Bytes of entries in one append; UNLIMITED, or 0 for one entry at a time. */
  readonly maxSizePerMsg: number
  /** Bytes of committed entries in one Ready; 0 means maxSizePerMsg. */
  readonly maxCommittedSizePerReady: number
  /** Bytes of proposals that the leader accepts before they are committed; 0 means no limit. */
  readonly maxUncommittedEntriesSize: number
  readonly maxInflightMsgs: number
  /** Bytes of appends in flight to one member; 0 means no limit. */
  readonly maxInflightBytes: number
  readonly checkQuorum: boolean
  readonly preVote: boolean
  readonly readOnlyOption: ReadOnlyOption
  readonly disableProposalForwarding: boolean
  readonly disableConfChangeValidation: boolean
  readonly stepDownOnRemoval: boolean
  /** Random numbers, uniform in [0, 1). */
  readonly random: () => number
  readonly logger: CoreLogger
}

/** An expected refusal. `peerNotFound` and `localMessage` come from `step`, the others from `propose`. */
export type StepError = 'proposalDropped' | 'peerNotFound' | 'localMessage'

/** How the leader sends entries to a member; see Progress. */
export type ProgressState = 'probe' | 'replicate' | 'snapshot'

/** What the leader knows of one member. */
export interface ProgressStatus {
  readonly match: number
  readonly next: number
  readonly state: ProgressState
  readonly isLearner: boolean
  readonly recentActive: boolean
  readonly paused: boolean
  readonly pendingSnapshot: number
  readonly inflight: number
  /** Whether the window is used up, by number or by bytes. */
  readonly inflightFull: boolean
}

/** The state of a member, for logs and tests. */
export interface CoreStatus {
  readonly id: RaftId
  readonly hardState: HardState
  readonly softState: SoftState
  readonly applied: number
  readonly config: ConfState
  /** Empty on members that do not lead. */
  readonly progress: ReadonlyMap<RaftId, ProgressStatus>
  readonly leadTransferee: RaftId
}

/**
 * One member's state machine. Every call is synchronous. A failed assertion means a bug or damaged storage, and has to
 * end the process. Returned errors are refusals, after which nothing has changed.
 */
export interface RaftCore {
  readonly id: RaftId
  /** On a leader: there is no change of the configuration after this index in its log. On others 0. */
  readonly pendingConfIndex: number
  /** Including entries that are not durable yet. */
  readonly lastIndex: number
  /**
   * `extraElectionTicks` lengthens the time for which an established leader may be silent, and that of the leader's quorum
   * check. Members need not agree on it.
   */
  tick(extraElectionTicks?: number): void
  step(m: Message): StepError | null
  propose(data: Uint8Array): StepError | null
  /** Several entries proposed as one message: all of them are appended, or none. */
  proposeBatch(datas: readonly Uint8Array[]): StepError | null
  /**
   * `type`: `confChange` is the old entry type, for exactly one change with the transition `auto`. The default is
   * confChangeV2.
   */
  proposeConfChange(cc: ConfChange, type?: 'confChange' | 'confChangeV2'): StepError | null
  /**
   * To be called for every committed change of the configuration, in order, when it is applied. If the application
   * refuses one, it passes it with node ids set to zero (for a single change), so that nothing changes. Leaving a joint
   * configuration that is none does nothing.
   */
  applyConfChange(cc: ConfChange): ConfState
  hasReady(): boolean
  ready(): Ready
  /** Only in synchronous mode: the last Ready was written, sent and applied. */
  advance(): void
  /**
   * The answer comes as a ReadState with the same context in a later Ready, or never. A context must not be empty, and
   * must not be used twice.
   */
  readIndex(context: Uint8Array): void
  transferLeader(to: RaftId): void
  forgetLeader(): StepError | null
  campaign(): StepError | null
  reportUnreachable(id: RaftId): void
  reportSnapshot(id: RaftId, ok: boolean): void
  /** On a leader: forgets what the member has acknowledged, and probes its log as after an election. Not in etcd. */
  resetProgress(id: RaftId): void
  status(): CoreStatus
}

/** core/index.ts exports this as createCore. @throws CoreConfigError, which names the field */
export type CreateCore = (config: CoreConfig) => RaftCore
