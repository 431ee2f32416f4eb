// What Raft guarantees, without its messages: one log, which a leader extends while it reaches a majority. The protocol
// itself has its own simulation.
import { randomBytes } from 'node:crypto'
import { RaftMember, RaftMembership, StoreAction } from '#proto'
import {
  type Clock,
  conflict,
  Emitter,
  intBetween,
  notFound,
  type Rng,
  type Timer,
  unavailable,
} from '../../../../src/common/index.js'
import type {
  DiskPressure,
  LeadershipEvent,
  LogTail,
  ProposalOptions,
  ProposalOutcome,
  RaftNode,
  RaftNodeOptions,
  RaftNodeStatus,
  StateMachine,
} from '../../../../src/raft/index.js'
import { nodeDisk } from '../../../../src/raft/log/index.js'
import { type DataKey, derivedKey, loadDataKey, saveDataKey } from '../../../../src/raft/log/keys.js'
import { NO_LEADER_GRACE_MS, PROPOSAL_DEADLINE_MS } from '../../../../src/raft/options.js'
import { pick } from '../../../integration/operations/generator.js'
import type { Network } from './network.js'
import type { Process } from './process.js'

interface Proposal {
  readonly actions: readonly StoreAction[]
  /** Whether it has reached another member, so that the next leader may commit it. */
  readonly isReplicated: boolean
  /** The member that still waits for it. */
  waiter: Member | null
  readonly settle: (outcome: ProposalOutcome) => void
}

/** What outlives a member's process. */
export interface RaftDisk {
  /** Of the last log. A log exists as long as the file with its data key. */
  raftId: number
  saved: { readonly index: number; readonly pieces: readonly Uint8Array[] } | null
  /** The number of faults that make the disk full, or keep writes from ending. */
  full: number
  stalled: number
}

const ELECTION_MS = [1000, 2000] as const
const POLL_MS = 100

export async function* asStream(pieces: Iterable<Uint8Array>): AsyncIterable<Uint8Array> {
  yield* pieces
}

export class RaftGroup {
  readonly log: (readonly Proposal[])[] = []
  /** The term of each entry. */
  readonly terms: number[] = []
  readonly running = new Set<Member>()
  readonly removed: number[] = []
  /** The voters. */
  members: readonly RaftMember[] = []
  learners: readonly RaftMember[] = []
  leader: Member | null = null
  term = 0
  #pending: Proposal[] = []
  #commit: Timer | null = null
  #election: Timer | null = null

  constructor(
    readonly modules: {
      readonly clock: Clock
      readonly rng: Rng
      readonly network: Network
      /** Gets each entry when it is committed. */
      readonly observer: StateMachine
    },
  ) {
    modules.network.changed.on(() => this.changed())
  }

  /** Adds the first voter, or a learner. */
  add(nodeId: string, address: string): RaftMember {
    const raftId = this.members.length + this.learners.length + this.removed.length + 1
    const member = RaftMember.create({ raftId, nodeId, address })
    if (this.members.length === 0) this.members = [member]
    else this.learners = [...this.learners, member]
    return member
  }

  /** Begins another log, which is empty or follows a snapshot. No member may be running. */
  async replaceLog(snapshot: RaftDisk['saved']): Promise<void> {
    this.leader = null
    this.#pending = []
    this.log.length = 0
    this.log.length = snapshot?.index ?? 0
    await this.modules.observer.restore(this.log.length, asStream(snapshot?.pieces ?? []))
  }

  isLearner(raftId: number): boolean {
    return this.learners.some((m) => m.raftId === raftId)
  }

  promote(raftId: number): void {
    this.members = [...this.members, ...this.learners.filter((m) => m.raftId === raftId)]
    this.learners = this.learners.filter((m) => m.raftId !== raftId)
    this.#publish()
    this.changed()
  }

  remove(raftId: number): void {
    this.members = this.members.filter((m) => m.raftId !== raftId)
    this.learners = this.learners.filter((m) => m.raftId !== raftId)
    this.removed.push(raftId)
    this.#publish()
    this.changed()
  }

  /** The running members that answer this one, with itself. */
  peersOf({ process }: Member): Member[] {
    return [...this.running].filter(
      (m) => !this.removed.includes(m.raftId) && this.modules.network.answers(process, m.process),
    )
  }

  hasQuorum(member: Member): boolean {
    const peers = this.peersOf(member).filter((m) => !this.isLearner(m.raftId))
    return peers.includes(member) && 2 * peers.length > this.members.length
  }

  /** Members notice a change of the network or of a disk after an election timeout. */
  changed(): void {
    const { clock, rng } = this.modules
    this.#commitSoon()
    this.#election ??= clock.after(intBetween(rng, ...ELECTION_MS), () => {
      this.#election = null
      const { leader } = this
      const candidates = [...this.running].filter((m) => this.hasQuorum(m))
      const withSpace = candidates.filter((m) => m.disk.full === 0)
      const best = withSpace.length > 0 ? withSpace : candidates
      if (!leader || !best.includes(leader)) this.elect(pick(rng, best) ?? null)
      else this.#publish()
    })
  }

  elect(next: Member | null): void {
    this.leader = next
    if (next) {
      const kept = this.#pending.filter((p) => p.isReplicated)
      this.#pending = []
      this.term++
      for (const proposal of kept) proposal.waiter = null
      this.#append(kept.slice(0, intBetween(this.modules.rng, 0, kept.length)))
    }
    this.#publish()
  }

  propose(proposal: Proposal): void {
    this.#pending.push(proposal)
    this.#commitSoon()
  }

  #commitSoon(): void {
    const { clock, rng } = this.modules
    if (this.#pending.length === 0) return
    this.#commit ??= clock.after(intBetween(rng, 2, rng.random() < 0.05 ? 200 : 20), () => {
      this.#commit = null
      const { leader } = this
      if (leader && leader.disk.stalled === 0 && this.hasQuorum(leader)) this.#append(this.#pending.splice(0))
    })
  }

  #append(entry: readonly Proposal[]): void {
    const { observer, network } = this.modules
    const leader = this.leader!
    const index = this.log.push(entry)
    this.terms[index - 1] = this.term
    observer.apply(
      index,
      entry.map(({ actions }) => ({ ours: false, actions })),
    )
    for (const member of this.peersOf(leader)) {
      const delayMs = member === leader ? 0 : network.delayMs(leader.process.host.name, member.process.host.name)
      member.process.after(delayMs, () => member.applyUpTo(index))
    }
  }

  /** A process that was frozen acts on its old state for a moment. */
  #publish(): void {
    for (const member of this.running) member.process.after(1, () => member.process.after(2, () => member.refresh()))
  }
}

/** One manager's view of the group. */
export class Member implements RaftNode {
  readonly raftId: number
  #key!: DataKey
  readonly #derivedKeys: Record<string, Uint8Array> = {}
  #applied = 0
  #status: RaftNodeStatus
  readonly #proposals = new Set<Proposal>()
  readonly #leadership = new Emitter<LeadershipEvent>()
  readonly #changed = new Emitter<RaftNodeStatus>()
  readonly #removed = new Emitter<void>()

  constructor(
    private readonly group: RaftGroup,
    private readonly options: RaftNodeOptions,
    readonly process: Process,
    readonly disk: RaftDisk,
    readonly machine: StateMachine,
  ) {
    const { bootstrap, nodeId, advertiseAddress } = options
    if (bootstrap) {
      disk.raftId = (bootstrap.kind === 'join' ? bootstrap : group.add(nodeId, advertiseAddress)).raftId
      disk.saved = null
    }
    const { raftId } = disk
    this.raftId = raftId
    const members = group.members.map((m) => ({ ...m, reachable: m.raftId === raftId, learner: false }))
    this.#status = { raftId, leader: 0, leading: false, role: 'follower', term: 0, commit: 0, applied: 0, members }
  }

  async start(): Promise<void> {
    const { dir, kek, bootstrap } = this.options
    const key = bootstrap ? { epoch: 1, dek: randomBytes(32) } : await loadDataKey(nodeDisk(), `${dir}/keys.json`, kek)
    if (!key) throw notFound('noRaftState', `no raft state in ${dir}`)
    this.#key = key
    await nodeDisk().makeDirectory(dir)
    if (bootstrap) await this.rotateKek(kek)
    const { saved } = this.disk
    if (saved) await this.machine.restore(saved.index, asStream(saved.pieces))
    this.#applied = saved?.index ?? 0
    this.process.exited.on(() => this.#leave())
    this.group.running.add(this)
    this.group.changed()
    this.process.after(POLL_MS, () => this.refresh())
  }

  async stop(): Promise<void> {
    this.#leave()
    this.#stepDown()
  }

  #leave(): void {
    if (!this.group.running.delete(this)) return
    this.disk.saved = { index: this.#applied, pieces: [...this.machine.snapshot()] }
    this.group.changed()
  }

  applyUpTo(index: number): void {
    while (this.#applied < index && this.group.running.has(this)) {
      const entry = this.group.log[this.#applied++]!
      if (entry.length === 0) continue
      this.machine.apply(
        this.#applied,
        entry.map(({ waiter, actions }) => ({ ours: waiter === this, actions })),
      )
      for (const { waiter, settle } of entry) if (waiter === this) settle({ result: 'applied', index: this.#applied })
    }
  }

  /** Learns what the members that it reaches know. */
  refresh(): void {
    const { group, raftId } = this
    if (!group.running.has(this)) return
    const peers = group.peersOf(this)
    if (group.removed.includes(raftId) && peers.length > 0) {
      this.#removed.emit()
      return
    }
    const leader = peers.find((m) => m === group.leader)
    const leading = leader === this
    if (!leading || this.#status.term !== group.term) this.#stepDown()
    if (leader) this.applyUpTo(group.log.length)
    if (leader && group.isLearner(raftId) && group.hasQuorum(leader)) group.promote(raftId)
    const before = this.#status
    const members = (leader ? [...group.members, ...group.learners] : before.members).map((m) => ({
      ...m,
      learner: group.isLearner(m.raftId),
      reachable: m.raftId === raftId || peers.some((peer) => peer.raftId === m.raftId),
    }))
    this.#status = {
      ...{ raftId, members, leading, leader: leader?.raftId ?? 0, role: leading ? 'leader' : 'follower' },
      ...{ term: group.term, commit: this.#applied, applied: this.#applied },
      ...(leader?.disk.full ? { isLeaderDiskFull: true } : {}),
    }
    if (leading && !before.leading) this.#leadership.emit(this.#status)
    this.#changed.emit(this.#status)
  }

  #stepDown(): void {
    if (!this.#status.leading) return
    this.#status = { ...this.#status, leading: false, leader: 0, role: 'follower' }
    this.#leadership.emit(this.#status)
    for (const { settle } of this.#proposals) settle({ result: 'unknown', reason: 'leadershipLost' })
  }

  /** A second fault stands for a reserve that is half used. */
  diskPressure(): DiskPressure {
    if (this.disk.full > 1) return 'critical'
    return this.disk.full > 0 ? 'high' : 'none'
  }

  propose(given: readonly StoreAction[], options?: ProposalOptions): Promise<ProposalOutcome> {
    const { group } = this
    if (!this.#status.leading) return Promise.resolve({ result: 'refused', reason: 'notLeader' })
    if (this.disk.full > 0 && !options?.mayUseReserve) return Promise.resolve({ result: 'refused', reason: 'diskFull' })
    const actions = given.map((action) => StoreAction.decode(StoreAction.encode(action)))
    return new Promise((resolve) => {
      const settle = (outcome: ProposalOutcome): void => {
        proposal.waiter = null
        this.#proposals.delete(proposal)
        deadline.cancel()
        resolve(outcome)
      }
      const proposal: Proposal = { actions, settle, waiter: this, isReplicated: group.peersOf(this).length > 1 }
      const deadline = this.process.after(PROPOSAL_DEADLINE_MS, () => settle({ result: 'unknown', reason: 'deadline' }))
      this.#proposals.add(proposal)
      if (group.leader === this && group.term === this.#status.term) group.propose(proposal)
    })
  }

  async readBarrier(signal?: AbortSignal): Promise<void> {
    const { group, process } = this
    await process.sleep(2)
    for (let ms = 0; ms < NO_LEADER_GRACE_MS && group.running.has(this) && !signal?.aborted; ms += POLL_MS) {
      const { leader } = group
      if (leader?.raftId === this.#status.leader && group.hasQuorum(leader) && group.peersOf(leader).includes(this))
        return this.applyUpTo(group.log.length)
      await process.sleep(POLL_MS)
    }
    throw unavailable('noLeader', 'the swarm does not have a leader')
  }

  async addMember(nodeId: string, address: string): Promise<RaftMember> {
    if ((await this.propose([])).result !== 'applied') throw unavailable('notLeader', 'the change was not committed')
    const { group } = this
    const voter = group.members.find((m) => m.nodeId === nodeId)
    if (voter) await this.removeMember(voter.raftId)
    const member = group.learners.find((m) => m.nodeId === nodeId) ?? group.add(nodeId, address)
    this.refresh()
    return member
  }

  async removeMember(raftId: number): Promise<void> {
    if (raftId === this.raftId) {
      await this.transferLeadership()
      throw unavailable('leadershipMoved', 'the leader has handed over')
    }
    if (!this.canRemove(raftId)) throw conflict('quorumLoss', 'too few members would be left')
    if ((await this.propose([])).result !== 'applied') throw unavailable('notLeader', 'the change was not committed')
    this.group.remove(raftId)
    this.refresh()
  }

  canRemove(raftId: number): boolean {
    const others = this.#status.members.filter((m) => m.raftId !== raftId && !m.learner)
    return 2 * others.filter((m) => m.reachable).length > others.length
  }

  async transferLeadership(): Promise<void> {
    const { group } = this
    const others = group.peersOf(this).filter((m) => m !== this && m.disk.full === 0 && group.hasQuorum(m))
    if (group.leader !== this || others.length === 0) throw unavailable('transferFailed', 'no member can take over')
    group.elect(pick(group.modules.rng, others))
    await this.process.sleep(10)
  }

  onLeadership(listener: (event: LeadershipEvent) => void): () => void {
    listener(this.#status)
    return this.#leadership.on(listener)
  }

  /** The model's log has no uncommitted entries, and no changes of members. */
  tail(count: number): LogTail {
    const { log, terms } = this.group
    const entries = log.slice(0, this.#applied).flatMap((proposals, i) => ({
      index: i + 1,
      term: terms[i]!,
      actions: proposals.flatMap((proposal) => proposal.actions),
      memberChanges: [],
    }))
    const snapshotIndex = this.#applied - entries.length
    return {
      snapshotIndex,
      firstIndex: snapshotIndex + 1,
      lastIndex: this.#applied,
      entries: entries.slice(Math.max(0, entries.length - count)),
    }
  }

  matchIndex(raftId: number): number {
    const member = [...this.group.running].find((m) => m.raftId === raftId)
    return member && this.#status.leading ? member.#applied : 0
  }

  onStatus = (listener: (status: RaftNodeStatus) => void) => this.#changed.on(listener)
  onRemoved = (listener: () => void) => this.#removed.on(listener)
  onFailed = () => () => {}
  status = () => this.#status
  longestDelayMs = () => 0
  leaderAddress = () => this.#status.members.find((m) => m.raftId === this.#status.leader)?.address ?? null
  membership = () => RaftMembership.create({ members: [...this.#status.members], removed: [...this.group.removed] })
  updateAddress = async () => {}
  rotateKek = (kek: Uint8Array | null) =>
    saveDataKey(nodeDisk(), `${this.options.dir}/keys.json`, this.#key, kek, randomBytes)

  derivedKey(purpose: string): Uint8Array {
    this.#derivedKeys[purpose] ??= derivedKey(this.#key.dek, purpose)
    return this.#derivedKeys[purpose]
  }
}
