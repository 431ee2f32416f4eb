import { randomBytes } from 'node:crypto'
import { StoreAction, StoreActionKind, StoreChain, type Task, type Timestamp } from '#proto'
import { type Clock, conflict, Emitter, invalid, type ShoalError, unavailable } from '../../common/index.js'
import type { AppliedProposal, DiskPressure, ProposalOutcome, StateMachine } from '../../raft/index.js'
import type { Commit, Kind, Proposer, ReadView, Store, StoreEvent, Transaction } from '../objects/store-contract.js'
import { clusterMs } from '../objects/time.js'
import { applyChange, applyTaskChange } from './apply.js'
import type { Edit } from './btree.js'
import { ClusterClock, withOrderKept } from './cluster-clock.js'
import { diskFull, isAdmitted } from './disk-pressure.js'
import { STORE_DEFAULTS, type StoreOptions } from './options.js'
import { requiredRaftFormat } from './raft-format.js'
import { ReadVersions } from './read-versions.js'
import { decodeState, encodeState } from './snapshot.js'
import { State } from './state.js'
import { type Change, freeze, fromAction, toAction } from './tables.js'
import { taskChangeOf } from './task-changes.js'
import { StagedTransaction } from './transaction.js'

/** Provisional versions start here. No Raft index gets that far, and all of them are exact as doubles. */
const PROVISIONAL = 2 ** 52

/** A batch returns to the event loop after this much work, in ms, since Raft's heartbeats depend on it. */
const BATCH_SLICE_MS = 50
/** How many transactions of a batch run between two readings of the clock. A shorter batch is never interrupted. */
const TRANSACTIONS_PER_CHECK = 50

/** A proposal in flight. */
interface Pending {
  readonly sequence: number
  readonly changes: readonly Change[]
  readonly settle: (error: ShoalError | null) => void
}

/** A change, and how it is proposed. */
interface EncodedChange {
  readonly change: Change
  readonly action: StoreAction
  readonly bytes: Uint8Array
}

/** The store, and Raft's state machine. Local proposals take effect through `apply`, like all entries. */
export interface ReplicatedStore extends Store, StateMachine {
  /** Where writes are proposed. Before this call, and while this member does not lead, writes are refused. */
  connect(proposer: Proposer): void
  /** To be called with true only when everything in the log up to the election is applied. */
  setLeading(leading: boolean): void
  /** The listener is called before the first write of a term, with the cluster time of the last commit. */
  onLeading(listener: (storedMs: number) => void): () => void
  /** Stores the cluster time, unless a write has done so within the last `maxAgeMs`. @throws as `update` */
  storeTime(maxAgeMs: number): Promise<void>
}

/** Creates an empty store. */
export const createStore = (modules: { readonly clock: Clock }, options: Partial<StoreOptions> = {}): ReplicatedStore =>
  new RaftStore(modules.clock, { ...STORE_DEFAULTS, ...options })

/**
 * It has two states: `applied` is what the log says, and `head` is that plus the transactions in flight. The next
 * transaction runs on `head`. Objects in `head` that are not applied yet have a provisional version. So a writer that
 * read the applied one gets "update out of sequence", and does not undo what is in flight.
 */
class RaftStore implements ReplicatedStore {
  #applied = State.empty()
  #head = this.#applied
  readonly #inFlight = new Map<number, Pending>()
  readonly #commits = new Emitter<Commit>()
  readonly #terms = new Emitter<number>()
  readonly #reads = new ReadVersions()
  /** How many proposals in flight write an object, by kind and id. */
  readonly #written = new Map<string, number>()
  #sequence = 1 + randomBytes(6).readUIntBE(0, 6)
  #transactions = 0
  /** The last proposal in flight, or else the last applied one. The next one builds on it. */
  #headChain = 0
  #leading = false
  #proposer: Proposer | null = null
  readonly #time: ClusterClock

  constructor(
    private readonly clock: Clock,
    private readonly options: StoreOptions,
  ) {
    this.#time = new ClusterClock(clock)
  }

  now(): Timestamp {
    return this.#time.now()
  }

  async storeTime(maxAgeMs: number): Promise<void> {
    this.#mayWrite()
    if (clusterMs(this.now()) - this.#time.storedMs < maxAgeMs) return
    if (this.#diskPressure() !== 'none') throw diskFull()
    await this.#send([], this.#head)
  }

  get version(): number {
    return this.#applied.version
  }

  view(): ReadView {
    return this.#applied
  }

  onCommit(listener: (commit: Commit) => void): () => void {
    return this.#commits.on(listener)
  }

  viewAndWatch(listener: (commit: Commit) => void): { readonly view: ReadView; readonly stop: () => void } {
    return { view: this.#applied, stop: this.#commits.on(listener) }
  }

  connect(proposer: Proposer): void {
    this.#proposer = proposer
  }

  setLeading(leading: boolean): void {
    this.#leading = leading
    if (leading) this.#time.lead(this.#applied)
    if (leading && this.#inFlight.size === 0) this.#rewind()
    if (leading) this.#terms.emit(this.#time.storedMs)
  }

  onLeading(listener: (storedMs: number) => void): () => void {
    return this.#terms.on(listener)
  }

  async update<T>(fn: (tx: Transaction) => T): Promise<T> {
    this.#mayWrite()
    const tx = this.#begin()
    let value: T
    try {
      value = fn(tx)
      this.#admit(tx, this.#head)
    } catch (e) {
      // The refusal may be caused by a write in flight. It is waited for, so that a caller who reads again finds the
      // reason.
      await this.#tail().catch(() => {})
      throw e
    }
    if (tx.changes.length === 0) await this.#tail()
    else await this.#propose(tx)
    return value
  }

  dryRun(): Transaction {
    return this.#begin(this.#applied)
  }

  async batch(fns: readonly ((tx: Transaction) => void)[]): Promise<readonly (Error | null)[]> {
    const results: (Error | null)[] = fns.map(() => null)
    const packs: Promise<void>[] = []
    let from = 0
    let leftMs = BATCH_SLICE_MS
    while (from < fns.length) {
      if (leftMs <= 0) {
        await this.clock.sleep(0)
        leftMs = BATCH_SLICE_MS
      }
      try {
        this.#mayWrite()
      } catch (e) {
        results.fill(e as Error, from)
        break
      }
      const endMs = this.clock.monotonic() + leftMs
      const pack = this.#pack(fns, from, results, endMs)
      leftMs = endMs - this.clock.monotonic()
      packs.push(pack.done)
      from = pack.next
      if (packs.length >= this.options.maxPacksInFlight) await packs.shift()
    }
    await Promise.all(packs)
    return results
  }

  /** Runs transactions from `from` on until an entry is full or `endMs` has passed, and proposes that. */
  #pack(
    fns: readonly ((tx: Transaction) => void)[],
    from: number,
    results: (Error | null)[],
    endMs: number,
  ): { readonly next: number; readonly done: Promise<void> } {
    const { maxBatchChanges, maxProposalBytes } = this.options
    const pack: EncodedChange[] = []
    const members: number[] = []
    const before = this.#head
    let bytes = 0
    let next = from
    let staged = before
    while (next < fns.length && pack.length < maxBatchChanges) {
      if (next > from && (next - from) % TRANSACTIONS_PER_CHECK === 0 && this.clock.monotonic() >= endMs) break
      const tx = this.#begin(staged)
      try {
        fns[next]!(tx)
        this.#admit(tx, staged)
      } catch (e) {
        results[next++] = e as Error
        continue
      }
      const encoded = this.#encode(tx.changes)
      const size = sizeOf(encoded)
      const full = pack.length + encoded.length > maxBatchChanges || bytes + size > maxProposalBytes
      if (full && members.length > 0) break
      if (size > maxProposalBytes) {
        results[next++] = tooLarge(size, maxProposalBytes)
        continue
      }
      staged = tx.staged()
      for (const change of encoded) pack.push(change)
      members.push(next++)
      bytes += size
    }
    const done = (pack.length === 0 ? this.#tail() : this.#send(pack, staged)).catch((e: Error) => {
      for (const i of members) results[i] = e
    })
    return { next, done }
  }

  // ---------------------------------------------------------------- proposing

  #mayWrite(): void {
    if (!this.#leading || !this.#proposer)
      throw unavailable('notLeader', 'this manager is not the leader: write through the leader')
    if (this.#inFlight.size >= this.options.maxInFlight)
      throw unavailable(
        'overloaded',
        `${this.#inFlight.size} writes are waiting for the other managers; try again later`,
      )
  }

  /** A transaction is refused before anything is built on it, so that it fails alone. */
  #admit(tx: StagedTransaction, before: State): void {
    if (!isAdmitted(tx.changes, before, this.#diskPressure())) throw diskFull()
  }

  #diskPressure(): DiskPressure {
    return this.#proposer?.diskPressure?.() ?? 'none'
  }

  #begin(on: State = this.#head): StagedTransaction {
    const now = freeze(this.now())
    return new StagedTransaction(on, PROVISIONAL + ++this.#transactions, now, (kind, staged, read) =>
      this.#reads.isCurrent(read, this.#applied.get(kind, staged.id), staged),
    )
  }

  #propose(tx: StagedTransaction): Promise<void> {
    const encoded = this.#encode(tx.changes)
    const size = sizeOf(encoded)
    if (size > this.options.maxProposalBytes) throw tooLarge(size, this.options.maxProposalBytes)
    return this.#send(encoded, tx.staged())
  }

  #encode(changes: readonly Change[]): EncodedChange[] {
    return changes.map((change) => {
      const old = change.kind === 'task' && change.action === 'update' ? (change.old as Task) : null
      const taskChange = old && taskChangeOf(old, change.object as Task)
      const action = taskChange
        ? StoreAction.create({ kind: StoreActionKind.STORE_UPDATE, taskChange })
        : toAction(change)
      return { change, action, bytes: StoreAction.encode(action) }
    })
  }

  /** Resolves when the changes are applied here. The caller has just staged them on the present head. */
  #send(proposal: readonly EncodedChange[], staged: State): Promise<void> {
    const changes = proposal.map((p) => p.change)
    const sequence = ++this.#sequence
    const link = StoreChain.create({ sequence, after: this.#headChain, clusterMs: clusterMs(this.now()) })
    const chain = StoreAction.create({ chain: link })
    const done = new Promise<void>((resolve, reject) => {
      this.#inFlight.set(sequence, { sequence, changes, settle: (e) => (e ? reject(e) : resolve()) })
    })
    for (const c of changes) this.#count(c, 1)
    this.#head = staged
    this.#headChain = sequence
    const encoded = [StoreAction.encode(chain), ...proposal.map((p) => p.bytes)]
    this.#proposer!.propose([chain, ...proposal.map((p) => p.action)], { mayUseReserve: true, encoded }).then(
      (outcome) => {
        if (outcome.result !== 'applied') this.#fail(sequence, outcome)
      },
      (e: unknown) => this.#fail(sequence, { result: 'unknown', reason: 'stopped' }, e),
    )
    return done
  }

  /** A transaction without writes may have read what is in flight. It succeeds or fails with that. */
  async #tail(): Promise<void> {
    const last = this.#inFlight.get(this.#headChain)
    if (!last) return
    await new Promise<void>((resolve, reject) => {
      this.#inFlight.set(last.sequence, {
        ...last,
        settle: (e) => {
          last.settle(e)
          if (e) reject(e)
          else resolve()
        },
      })
    })
  }

  /** Fails everything that was built on a failed proposal: members ignore it because of its chain. */
  #fail(sequence: number, outcome: Exclude<ProposalOutcome, { result: 'applied' }>, cause?: unknown): void {
    if (!this.#inFlight.has(sequence)) return
    const failed = [...this.#inFlight.values()].filter((p) => p.sequence >= sequence)
    for (const p of failed) this.#forget(p)
    this.#rewind()
    for (const p of failed) p.settle(outcomeError(outcome, cause))
  }

  #forget(pending: Pending): void {
    this.#inFlight.delete(pending.sequence)
    for (const c of pending.changes) this.#count(c, -1)
  }

  #count(change: Change, by: number): void {
    const id = objectKey(change)
    const n = (this.#written.get(id) ?? 0) + by
    if (n === 0) this.#written.delete(id)
    else this.#written.set(id, n)
  }

  /** Makes `head` what is applied plus what is still in flight. */
  #rewind(): void {
    this.#head = this.#applied
    this.#headChain = this.#applied.chain
    for (const p of this.#inFlight.values()) {
      this.#head = put(this.#head, p.changes, {})
      this.#headChain = p.sequence
    }
  }

  // ---------------------------------------------------------------- state machine

  apply(index: number, proposals: readonly AppliedProposal[]): void {
    const edit = {}
    const events: StoreEvent[] = []
    const settled: (() => void)[] = []
    let state = this.#applied
    let chain = state.chain
    let broken = false
    for (const { ours, actions } of proposals) {
      const link = actions[0]?.chain ?? null
      const pending = ours && link ? this.#inFlight.get(link.sequence) : undefined
      if (pending) this.#forget(pending)
      if (link && link.after !== chain) {
        if (pending) {
          settled.push(() => pending.settle(builtOnFailed()))
          broken = true
        }
        continue
      }
      if (link) {
        chain = link.sequence
        this.#time.follow(link.clusterMs, this.#leading)
      }
      for (const action of actions) {
        if (action.taskChange) {
          state = applyTaskChange(state, action.taskChange, index, edit, events)
          continue
        }
        const task = action.task && !link?.clusterMs ? withOrderKept(action.task, state) : action.task
        const change = fromAction(task === action.task ? action : { ...action, task })
        if (change) state = applyChange(state, change, index, edit, events)
      }
      if (pending) settled.push(() => pending.settle(null))
    }
    state = state.at(index, chain)
    // Proposals in flight behind a rejected one will be rejected too. They fail now, and new writes start a new chain.
    if (broken) {
      for (const p of [...this.#inFlight.values()]) {
        this.#forget(p)
        settled.push(() => p.settle(builtOnFailed()))
      }
    }
    this.#rebase(state, events)
    this.#applied = state
    this.#reads.record(events)
    if (events.length > 0) this.#commits.emit({ version: index, events, reset: false })
    for (const s of settled) s()
  }

  /** Brings `head` up to date: objects that nothing in flight has written again are now the applied ones. */
  #rebase(state: State, events: readonly StoreEvent[]): void {
    if (this.#inFlight.size === 0) {
      this.#head = state
      this.#headChain = state.chain
      return
    }
    const edit = {}
    let head = this.#head
    for (const event of events) {
      const { kind, object } = event
      if (this.#written.has(objectKey(event))) continue
      const now = state.get(kind, object.id)
      head = now ? head.put(kind, now, edit) : head.drop(kind, object.id, edit)
    }
    this.#head = head
  }

  objectCount(): number {
    return this.#applied.objectCount
  }

  requiredFormat(raftId: number): number {
    return requiredRaftFormat(this.#applied, raftId)
  }

  snapshot(): Iterable<Uint8Array> {
    return encodeState(this.#applied, this.#time.storedMs)
  }

  async restore(index: number, pieces: AsyncIterable<Uint8Array>): Promise<void> {
    const snapshot = await decodeState(index, pieces)
    this.#applied = snapshot.state
    this.#time.follow(snapshot.clusterMs, false)
    this.#reads.clear()
    const dropped = [...this.#inFlight.values()]
    for (const p of dropped) this.#forget(p)
    this.#rewind()
    this.#commits.emit({ version: index, events: [], reset: true })
    for (const p of dropped) p.settle(outcomeError({ result: 'unknown', reason: 'leadershipLost' }))
  }
}

const objectKey = (c: { readonly kind: Kind; readonly object: { readonly id: string } }): string =>
  `${c.kind} ${c.object.id}`

function put(state: State, changes: readonly Change[], edit: Edit): State {
  let next = state
  for (const c of changes)
    next = c.action === 'remove' ? next.drop(c.kind, c.object.id, edit) : next.put(c.kind, c.object, edit)
  return next
}

const sizeOf = (changes: readonly EncodedChange[]): number => changes.reduce((sum, c) => sum + c.bytes.length, 0)

const builtOnFailed = (): ShoalError =>
  unavailable('refused', 'the write was built on one that failed; nothing was changed, try again')

const tooLarge = (size: number, limit: number): ShoalError =>
  invalid('transactionTooLarge', `the change takes ${size} bytes, more than the ${limit} that one raft entry may have`)

function outcomeError(outcome: Exclude<ProposalOutcome, { result: 'applied' }>, cause?: unknown): ShoalError {
  const fields = { reason: outcome.reason }
  if (outcome.result === 'unknown')
    return unavailable(
      'outcomeUnknown',
      `leadership was lost or the deadline was exceeded while the write was in flight (${outcome.reason}): it may or may not have happened`,
      fields,
      { cause },
    )
  switch (outcome.reason) {
    case 'notLeader':
      return unavailable('notLeader', 'this manager is not the leader: write through the leader', fields)
    case 'tooLarge':
      return conflict('transactionTooLarge', 'the change is too large for one raft entry', fields)
    case 'diskFull':
      return diskFull()
    default:
      return unavailable(outcome.reason, `the managers cannot accept a write now (${outcome.reason})`, fields)
  }
}
