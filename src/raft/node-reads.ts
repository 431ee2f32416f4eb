import { ShoalError, unavailable } from '../common/index.js'
import type { RaftId, ReadState } from './core/index.js'

interface Reader {
  readonly resolve: () => void
  readonly reject: (error: unknown) => void
  open: boolean
}

interface Round {
  readonly number: number
  /** Those that asked since the round before it. */
  readonly readers: Reader[]
}

/** A round's context is the member's Raft id and the round's number, 64 bits each. */
const CONTEXT_BYTES = 16

/** Docker's message for a swarm without a leader. Clients show it unchanged. */
export const NO_LEADER_TEXT =
  "The swarm does not have a leader. It's possible that too few managers are online. Make sure more than half of the managers are online."

/**
 * Linearizable reads. One round of read-index runs at a time, for all readers that asked before its start. A round
 * without an answer is repeated, since its message may be lost, or its leader. A late answer still counts for the
 * readers that asked before its round began, so reads also end when each round trip takes longer than the retry.
 */
export class Reads {
  #next: Reader[] = []
  /** The rounds without an answer, the oldest first. */
  #rounds: Round[] = []
  /** The age of the newest round, in ticks; null if it was answered or given up. */
  #ticks: number | null = null
  /** Confirmed reads, which wait until that much is applied. */
  #confirmed: { readonly index: number; readonly readers: Reader[] }[] = []
  #counter: number

  constructor(
    private readonly raftId: RaftId,
    boots: number,
    private readonly retryTicks: number,
  ) {
    this.#counter = boots * 2 ** 32
  }

  get open(): number {
    return this.#readers().filter((r) => r.open).length
  }

  barrier(signal?: AbortSignal): Promise<void> {
    if (signal?.aborted) return Promise.reject(signal.reason)
    return new Promise<void>((resolve, reject) => {
      const aborted = (): void => {
        reader.open = false
        reject(ShoalError.from(signal?.reason))
      }
      const reader: Reader = {
        open: true,
        resolve: () => {
          signal?.removeEventListener('abort', aborted)
          resolve()
        },
        reject: (e) => {
          signal?.removeEventListener('abort', aborted)
          reject(e)
        },
      }
      signal?.addEventListener('abort', aborted, { once: true })
      this.#next.push(reader)
    })
  }

  /** Starts a round if a reader waits, no round is in flight, and a leader is known. */
  request(leader: RaftId, readIndex: (context: Uint8Array) => void): void {
    if (this.#ticks !== null || leader === 0) return
    const readers = this.#next.filter((r) => r.open)
    this.#next = []
    this.#rounds = this.#rounds.filter((round) => round.readers.some((r) => r.open))
    if (readers.length === 0 && this.#rounds.length === 0) return
    // Each round has its own context: a leader would take late acknowledgements of a repeated one for new ones.
    const context = new Uint8Array(CONTEXT_BYTES)
    const view = new DataView(context.buffer)
    view.setBigUint64(0, BigInt(this.raftId))
    view.setBigUint64(8, BigInt(++this.#counter))
    this.#rounds.push({ number: this.#counter, readers })
    this.#ticks = 0
    readIndex(context)
  }

  handleReadStates(states: readonly ReadState[]): void {
    for (const s of states) {
      const answered = this.#numberOf(s.context)
      if (answered === null) continue
      if (answered === this.#counter) this.#ticks = null
      const readers = this.#rounds.flatMap((round) => (round.number <= answered ? round.readers : []))
      this.#rounds = this.#rounds.filter((round) => round.number > answered)
      if (readers.length > 0) this.#confirmed.push({ index: s.index, readers })
    }
  }

  /** Null unless this member has sent the context. */
  #numberOf(context: Uint8Array): number | null {
    if (context.length !== CONTEXT_BYTES) return null
    const view = new DataView(context.buffer, context.byteOffset, context.length)
    const number = Number(view.getBigUint64(8))
    return view.getBigUint64(0) === BigInt(this.raftId) && number <= this.#counter ? number : null
  }

  applied(index: number): void {
    if (this.#confirmed.length === 0) return
    const done = this.#confirmed.filter((c) => c.index <= index)
    this.#confirmed = this.#confirmed.filter((c) => c.index > index)
    for (const c of done) for (const r of c.readers) settle(r, null)
  }

  tick(ticks: number): void {
    if (this.#ticks === null) return
    this.#ticks += ticks
    if (this.#ticks >= this.retryTicks) this.retry()
  }

  /** Lets another round begin, since the leader has changed or does not respond. */
  retry(): void {
    this.#ticks = null
  }

  noLeader(): void {
    this.fail(unavailable('noLeader', NO_LEADER_TEXT))
  }

  fail(error: unknown): void {
    const all = this.#readers()
    this.#next = []
    this.#rounds = []
    this.#ticks = null
    this.#confirmed = []
    for (const r of all) settle(r, error)
  }

  #readers(): Reader[] {
    return [...this.#next, ...[...this.#rounds, ...this.#confirmed].flatMap((group) => group.readers)]
  }
}

function settle(r: Reader, error: unknown): void {
  if (!r.open) return
  r.open = false
  if (error === null) r.resolve()
  else r.reject(error)
}
