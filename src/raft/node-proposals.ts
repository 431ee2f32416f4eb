import { RaftEntryData, RaftProposal, StoreAction } from '#proto'
import type { Clock, Timer } from '../common/index.js'
import type { AppliedProposal, ProposalOutcome } from './contract.js'
import type { RaftId } from './core/index.js'
import {
  ENTRY_BYTES_TARGET,
  PROPOSAL_BYTES_MAX,
  PROPOSAL_DEADLINE_MS,
  WAITING_BYTES_MAX,
  WAITING_PROPOSALS_MAX,
} from './options.js'

/** How many sequence numbers one start of the log has. Starts are numbered in the log, so no number comes twice. */
const SEQUENCES_PER_BOOT = 2 ** 32

/** How often deadlines are checked, in ms. */
const SWEEP_MS = 100
/** The numbers of `RaftEntryData.proposals` and `RaftProposal.actions`. */
const [PROPOSALS_FIELD, ACTIONS_FIELD] = [1, 3]

interface Pending {
  readonly sequence: number
  readonly bytes: Uint8Array
  readonly resolve: (outcome: ProposalOutcome) => void
  readonly expires: number
  /** False once the proposal has an outcome. Its entry may still be applied, then as if it were another member's. */
  open: boolean
}

/**
 * The proposals of this member while it leads. First they wait, and several share one entry. Then they are in flight
 * until their entry is applied. Each promise ends exactly once.
 */
export class Proposals {
  #waiting: Pending[] = []
  #waitingBytes = 0
  readonly #inFlight = new Map<number, Pending>()
  #next: number
  /** Runs while there are proposals. */
  #sweep: Timer | null = null

  constructor(
    private readonly raftId: RaftId,
    boots: number,
    private readonly clock: Clock,
  ) {
    this.#next = boots * SEQUENCES_PER_BOOT
  }

  get waiting(): boolean {
    return this.#waiting.length > 0
  }
  get waitingBytes(): number {
    return this.#waitingBytes
  }
  get open(): number {
    return this.#waiting.length + this.#inFlight.size
  }

  add(
    actions: readonly StoreAction[],
    deadlineMs = PROPOSAL_DEADLINE_MS,
    encoded: readonly Uint8Array[] = actions.map((action) => StoreAction.encode(action)),
  ): Promise<ProposalOutcome> {
    const sequence = this.#next++
    const header = RaftProposal.encode({ proposer: this.raftId, sequence, actions: [] })
    const bytes = withRepeatedField(header, ACTIONS_FIELD, encoded)
    if (bytes.length > PROPOSAL_BYTES_MAX) return Promise.resolve({ result: 'refused', reason: 'tooLarge' })
    if (this.#waiting.length >= WAITING_PROPOSALS_MAX || this.#waitingBytes + bytes.length > WAITING_BYTES_MAX)
      return Promise.resolve({ result: 'refused', reason: 'overloaded' })
    return new Promise((resolve) => {
      this.#waiting.push({ sequence, bytes, resolve, expires: this.clock.monotonic() + deadlineMs, open: true })
      this.#waitingBytes += bytes.length
      this.#sweep ??= this.clock.every(SWEEP_MS, () => this.#expire())
    })
  }

  /** Puts all waiting proposals into entries. `propose` tells whether the core accepted them (all or none). */
  flush(propose: (entries: readonly Uint8Array[]) => 'taken' | 'notLeader' | 'overloaded'): void {
    const taken = this.#waiting.filter((p) => p.open)
    this.#waiting = []
    this.#waitingBytes = 0
    if (taken.length === 0) return
    const entries: Uint8Array[] = []
    for (let from = 0; from < taken.length;) {
      let to = from
      for (
        let bytes = 0;
        to < taken.length && (to === from || bytes + taken[to]!.bytes.length <= ENTRY_BYTES_TARGET);
        to++
      )
        bytes += taken[to]!.bytes.length
      const proposals = taken.slice(from, to).map((p) => p.bytes)
      entries.push(withRepeatedField(new Uint8Array(), PROPOSALS_FIELD, proposals))
      from = to
    }
    const answer = propose(entries)
    for (const p of taken)
      if (answer === 'taken') this.#inFlight.set(p.sequence, p)
      else end(p, { result: 'refused', reason: answer })
  }

  /**
   * Splits a committed entry; `ours` marks proposals whose promise still waits. `applied` has to be called after
   * applying them.
   */
  read(data: Uint8Array): { proposals: AppliedProposal[]; applied: (index: number) => void } {
    const mine: Pending[] = []
    const proposals = RaftEntryData.decode(data).proposals.map((p): AppliedProposal => {
      const pending = p.proposer === this.raftId ? this.#inFlight.get(p.sequence) : undefined
      if (pending) {
        this.#inFlight.delete(p.sequence)
        mine.push(pending)
      }
      return { ours: pending?.open ?? false, actions: p.actions }
    })
    return {
      proposals,
      applied: (index) => {
        for (const p of mine) end(p, { result: 'applied', index })
      },
    }
  }

  /**
   * To be called when leadership is lost. What waits never happened; what was proposed may still be committed by the
   * next leader.
   */
  lose(reason: 'leadershipLost' | 'stopped'): void {
    const waiting = this.#waiting
    const inFlight = [...this.#inFlight.values()]
    this.#waiting = []
    this.#waitingBytes = 0
    this.#inFlight.clear()
    for (const p of inFlight) end(p, { result: 'unknown', reason })
    for (const p of waiting) end(p, { result: 'refused', reason: reason === 'stopped' ? 'stopped' : 'notLeader' })
  }

  stop(): void {
    this.#sweep?.cancel()
    this.lose('stopped')
  }

  #expire(): void {
    if (this.open === 0) {
      this.#sweep?.cancel()
      this.#sweep = null
    }
    const now = this.clock.monotonic()
    const late = (p: Pending): boolean => p.open && p.expires <= now
    for (const p of this.#waiting) if (late(p)) end(p, { result: 'unknown', reason: 'deadline' })
    // They stay in the map, without a promise. The core's limit on uncommitted bytes limits the memory for them, and
    // losing leadership clears it.
    for (const p of this.#inFlight.values()) if (late(p)) end(p, { result: 'unknown', reason: 'deadline' })
  }
}

function end(p: Pending, outcome: ProposalOutcome): void {
  if (!p.open) return
  p.open = false
  p.resolve(outcome)
}

/** An encoded message, with encoded messages as the repetitions of a field whose number is below 16. */
function withRepeatedField(message: Uint8Array, field: number, items: readonly Uint8Array[]): Uint8Array {
  let size = message.length
  for (const bytes of items) size += 1 + varintBytes(bytes.length) + bytes.length
  const entry = new Uint8Array(size)
  entry.set(message)
  let at = message.length
  for (const bytes of items) {
    entry[at++] = (field << 3) | 2
    let n = bytes.length
    for (; n >= 128; n >>>= 7) entry[at++] = (n & 127) | 128
    entry[at++] = n
    entry.set(bytes, at)
    at += bytes.length
  }
  return entry
}

function varintBytes(n: number): number {
  let size = 1
  for (let rest = n >>> 7; rest > 0; rest >>>= 7) size++
  return size
}
