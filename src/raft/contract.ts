import type { RaftMember, RaftMembership, StoreAction } from '#proto'
import type { Clock, Rng, ShoalError } from '../common/index.js'
import type { Logger } from '../common/log.js'
import type { ConfChangeType, Message, RaftId, SnapshotMeta } from './core/index.js'

/**
 * What the state machine (the store) offers to Raft. The calls come one after another, in order, never at the same
 * time.
 */
export interface StateMachine {
  /**
   * Applies the proposals of one committed entry. It has to be deterministic. `ours` marks proposals that this member
   * has made in this run and that are still waited for: their promises resolve after this call.
   */
  apply(index: number, proposals: readonly AppliedProposal[]): void
  /**
   * The state at the moment of this call, however late it is read, encoded piece by piece (each ≤ 1 MiB). Other work
   * continues between two pieces, so making one should take some milliseconds at most.
   */
  snapshot(): Iterable<Uint8Array>
  /**
   * Replaces the whole state in one step when the last piece was read. If reading fails, it rejects, and nothing has
   * changed. The pieces are those of some member's snapshot(), possibly cut elsewhere, and may be kept. Nothing is
   * applied meanwhile.
   */
  restore(index: number, pieces: AsyncIterable<Uint8Array>): Promise<void>
  /** How many objects the state holds in memory. The election timeout grows with it. */
  objectCount?(): number
  /** The format that this member's directory needs for what may be written from now on. By default 1. */
  requiredFormat?(raftId: number): number
}

/** One proposal of a committed entry. */
export interface AppliedProposal {
  readonly ours: boolean
  readonly actions: readonly StoreAction[]
}

/** How a proposal ended. `unknown`: it may still be committed later, so the caller must assume neither. */
export type ProposalOutcome =
  | { readonly result: 'applied'; readonly index: number }
  | { readonly result: 'refused'; readonly reason: 'notLeader' | 'tooLarge' | 'overloaded' | 'diskFull' | 'stopped' }
  | { readonly result: 'unknown'; readonly reason: 'leadershipLost' | 'deadline' | 'stopped' }

/** `high`: the leader's disk is full, or the quorum needs a member's reserve. `critical`: half of that reserve is used. */
export type DiskPressure = 'none' | 'high' | 'critical'

export interface ProposalOptions {
  readonly deadlineMs?: number
  /** The proposal is accepted under disk pressure too. */
  readonly mayUseReserve?: boolean
  /** The bytes of each action, if the caller has them already. */
  readonly encoded?: readonly Uint8Array[]
}

/** A change of leadership. */
export interface LeadershipEvent {
  /**
   * True only once everything in the log up to the election is applied. False before any waiting proposal is refused.
   */
  readonly leading: boolean
  readonly term: number
}

/** What a member knows of itself and of the others. */
export interface RaftNodeStatus {
  readonly raftId: RaftId
  readonly leader: RaftId
  readonly leading: boolean
  readonly role: 'follower' | 'preCandidate' | 'candidate' | 'leader'
  readonly term: number
  readonly commit: number
  readonly applied: number
  readonly members: readonly (RaftMember & { readonly reachable: boolean; readonly learner: boolean })[]
  /** Set while the leader refuses proposals for lack of disk space. */
  readonly isLeaderDiskFull?: true
  /** The leader has no quorum without members that write to their reserve. */
  readonly isQuorumDiskFull?: true
}

/** An entry of the log, decrypted and decoded. A new leader's first entry has neither actions nor member changes. */
export interface LogEntry {
  readonly index: number
  readonly term: number
  readonly actions: readonly StoreAction[]
  /** `nodeId` is empty for a removed member that the log no longer names. */
  readonly memberChanges: readonly { readonly type: ConfChangeType; readonly raftId: RaftId; readonly nodeId: string }[]
}

/** The end of a member's durable log, with the entries that are not committed yet. */
export interface LogTail {
  /** Earlier entries were compacted. */
  readonly firstIndex: number
  readonly lastIndex: number
  readonly snapshotIndex: number
  /** Oldest first, as they were at the call. Each is decoded when it is read. */
  readonly entries: Iterable<LogEntry>
}

/** The member of the cluster that this process is (docs/internals/raft.md). */
export interface RaftNode {
  readonly raftId: RaftId
  /**
   * Loads and verifies the log, restores the state machine, and starts ticking. @throws `damaged`, with file, record
   * and remedy
   */
  start(): Promise<void>
  /** Waits for the write in flight. All open promises end. */
  stop(): Promise<void>
  /** Proposes a change of at most 2 MiB. Many can be in flight; they are applied in the order of these calls. */
  propose(actions: readonly StoreAction[], options?: ProposalOptions): Promise<ProposalOutcome>
  /** Of the leader and its quorum. Unless it is `none`, proposals without `mayUseReserve` are refused. */
  diskPressure(): DiskPressure
  /**
   * Resolves when everything that was committed before the call is applied here (read index). @throws unavailable
   * `noLeader`
   */
  readBarrier(signal?: AbortSignal): Promise<void>
  /** Calls the listener at once with the present state, and again on every change. */
  onLeadership(listener: (event: LeadershipEvent) => void): () => void
  /** Fires when this member was removed from the cluster. It then has to stop and delete its log. */
  onRemoved(listener: () => void): () => void
  /** Fires once when a log write has failed. This member has stopped, and the process should exit. */
  onFailed(listener: (error: ShoalError) => void): () => void
  onStatus(listener: (status: RaftNodeStatus) => void): () => void
  status(): RaftNodeStatus
  /** The last `count` entries of this member's log. It needs no quorum. @throws unavailable `raftStopped` */
  tail(count: number): LogTail
  /** On the leader: up to which index this member's log is known to equal its own. Otherwise 0. */
  matchIndex(raftId: RaftId): number
  /** The longest delay of the event loop in the last one to two minutes. */
  longestDelayMs(): number
  /** The leader's address; null if none is known. */
  leaderAddress(): string | null
  /**
   * Adds a member; only the leader can. It is added as a learner, and the call resolves once that is applied, because
   * the new member can only start with its raft id. This leader or a later one promotes the learner when it has caught
   * up, or drops it after 60 s without progress.
   *
   * A node that is a member already keeps its raft id, and its address is updated. But if it names an `incarnation`
   * that this leader does not know, its disk is new, and it has forgotten its votes and acknowledgements. Then the old
   * raft id is removed (or the call refused with `quorumLoss`), and the node gets a new one.
   */
  addMember(nodeId: string, address: string, incarnation?: string): Promise<RaftMember>
  /** The members and the removed ids, as far as the log is applied here. */
  membership(): RaftMembership
  /**
   * Removes a member; only the leader can. If the leader is to remove itself, it hands leadership over and rejects with
   * unavailable `leadershipMoved`: the caller asks the next leader. @throws conflict `quorumLoss` if too few reachable
   * members would be left
   */
  removeMember(raftId: RaftId, options?: { readonly force?: boolean }): Promise<void>
  /** Whether a quorum of reachable members would be left without this one; only the leader knows. */
  canRemove(raftId: RaftId): boolean
  transferLeadership(to?: RaftId): Promise<void>
  /** Announces this node's new address to the cluster. */
  updateAddress(address: string): Promise<void>
  /** Encrypts the data key with another key (docs/internals/raft.md, "Data key"). `kek`: null turns autolock off. */
  rotateKek(kek: Uint8Array | null): Promise<void>
  /**
   * A key for a file beside this member's, which is then as safe as they are. It is derived from the data key, and
   * becomes another one when autolock is turned on.
   */
  derivedKey(purpose: string): Uint8Array
}

/** Where a member keeps its log, and how it begins. */
export interface RaftNodeOptions {
  /** The directory of this member's log, snapshots and keys. */
  readonly dir: string
  readonly nodeId: string
  /** The host:port that others dial. */
  readonly advertiseAddress: string
  /** `null`: continue from disk. `create`: first member of a new cluster. `join`: the answer to a RaftJoinRequest. */
  readonly bootstrap:
    | null
    | { readonly kind: 'create' }
    | {
        readonly kind: 'join'
        readonly raftId: RaftId
        readonly members: readonly RaftMember[]
        readonly removed: readonly RaftId[]
      }
    | { readonly kind: 'forceNewCluster' }
  /**
   * The key that encrypts the data key under autolock, or null. @throws unauthorized `wrongUnlockKey` at the start, if
   * it is wrong
   */
  readonly kek: Uint8Array | null
  readonly tickMs: number
  readonly heartbeatTick: number
  readonly electionTick: number
  /** In entries. A function is called after each apply, so that the interval can change while the member runs. */
  readonly snapshotInterval: number | (() => number)
  /** How many snapshots before the current one are retained; by default none. */
  readonly keepOldSnapshots?: () => number
  readonly entriesForSlowFollowers: number
}

/** What a member needs beside its disk. */
export interface RaftNodeModules {
  readonly clock: Clock
  readonly rng: Rng
  readonly logger: Logger
  readonly stateMachine: StateMachine
  readonly transport: RaftTransportFactory
  /** A node's host name, for the log. */
  readonly hostnameOf?: (nodeId: string) => string | undefined
}

/** A message between members. */
export type PeerMessage = Message & {
  /** In heartbeats and their responses: the sender has too little disk space to lead. */
  readonly isDiskFull?: true
  /** In a heartbeat response: of the sender's reserve. In a heartbeat: of the fullest one that the quorum needs. */
  readonly reserveUsedPercent?: number
  /** In responses to heartbeats: the sender's log lacks entries that it has acknowledged. */
  readonly hasLostEntries?: true
}

/** Sends and receives messages. The gRPC transport is in transport/; simulations have their own. */
export interface RaftTransport {
  /** Never blocks. If the queue of a peer is full, its messages are dropped, and it is reported as unreachable. */
  send(messages: readonly PeerMessage[]): void
  setMembers(members: readonly RaftMember[], removed: readonly RaftId[]): void
  /** Sends a snapshot to the member that `message` (MsgSnap) is for. Resolves when that member has it durably. */
  sendSnapshot(message: Message, snapshot: OutgoingSnapshot, signal: AbortSignal): Promise<void>
  reachable(raftId: RaftId): boolean
  close(): Promise<void>
}

/** The current snapshot in plaintext. On disk this member's key encrypts it; in transit, TLS. */
export interface OutgoingSnapshot {
  readonly meta: SnapshotMeta
  readonly membership: RaftMembership
  /** The size of all pieces together, in bytes. */
  readonly size: number
  /** The hash of all pieces together, in hex. */
  readonly sha256: string
  /** The pieces, each ≤ 4 MiB. They can be read once. */
  pieces(): AsyncIterable<Uint8Array>
  /**
   * Asked before each chunk. True means to send it as fast as possible, since nothing is committed before the member
   * has the snapshot.
   */
  isUrgent(): boolean
}

/** The header that a receiver gets before a snapshot's chunks. */
export type SnapshotDescription = Omit<OutgoingSnapshot, 'pieces' | 'isUrgent'>

/** Takes the pieces of a snapshot that another member sends. */
export interface IncomingSnapshot {
  write(piece: Uint8Array): Promise<void>
  /**
   * Checks size and hash, makes the snapshot durable, then passes its MsgSnap to the core. Rejects if they do not
   * match.
   */
  finish(): Promise<void>
  abort(): Promise<void>
}

/** Where a transport delivers what it receives. */
export interface RaftInbox {
  receive(messages: readonly PeerMessage[]): void
  /** A newer transfer ends an older one, whose write or finish then rejects. */
  receiveSnapshot(message: Message, snapshot: SnapshotDescription): Promise<IncomingSnapshot>
  unreachable(raftId: RaftId): void
  /** A peer has reported that this member was removed. */
  removed(): void
}

/** Creates the transport of one member. */
export type RaftTransportFactory = (self: RaftMember, inbox: RaftInbox) => RaftTransport
