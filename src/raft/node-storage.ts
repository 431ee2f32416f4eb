import { invariant } from '../common/index.js'
import { APPEND_THREAD, type Entry, type HardState, type Message } from './core/index.js'
import type { DurableLog } from './log/index.js'
import { APPEND_BYTES_MAX, APPEND_ENTRIES_MAX } from './options.js'

/** What the writes need of the node. */
export interface AppendWorkerHooks {
  readonly log: DurableLog
  /** Installs the snapshot of `message`: first in the log, then in the state machine. */
  install(message: Message): Promise<void>
  /**
   * Called with the messages that may be sent or handled now, in order, since the write and all before it are durable.
   */
  written(responses: readonly Message[]): void
  failed(error: unknown): void
  /** Runs `fn` soon, after what was passed to the network before has left (RaftPlatform). */
  readonly defer: (fn: () => void) => void
}

export const hardStateOf = (m: Message): HardState | null =>
  m.term === 0 && m.vote === 0 && m.commit === 0 ? null : { term: m.term, vote: m.vote, commit: m.commit }

/**
 * Executes the core's MsgStorageAppend messages strictly in order, one write at a time. What arrives during a write
 * shares the next one and its fsync (docs/internals/raft.md, "Guarantees").
 */
export class AppendWorker {
  #queue: Message[] = []
  #running: Promise<void> | null = null
  #stopped = false
  /** A commit index that is not on disk yet. The next write includes it; if none comes, it is written by itself. */
  #commit: HardState | null = null
  #flush = false
  /** Callers that wait for a commit index to be on disk, the lowest first. */
  #waiting: { readonly index: number; readonly then: () => void }[] = []
  /** How many entries and writes there were so far, which shows how well fsyncs are shared. */
  entriesWritten = 0
  writes = 0

  constructor(private readonly hooks: AppendWorkerHooks) {}

  /** Whether a write is in flight or waits. */
  get busy(): boolean {
    return this.#running !== null
  }

  /**
   * With `later`, an idle worker first lets the messages leave that were just passed to the network. Encrypting a batch
   * and handing it over takes as long as a small message takes to reach a follower, and a follower's acknowledgement
   * has the longer way.
   */
  push(message: Message, later: boolean): void {
    if (this.#stopped) return
    this.#queue.push(message)
    this.#running ??= this.#run(later)
  }

  /**
   * To be called at each tick, so that an idle member's commit index is soon on disk. A forced new cluster starts from
   * it.
   */
  flushCommit(): void {
    if (this.#commit === null || this.#stopped || this.#running !== null) return
    this.#flush = true
    this.#running = this.#run(false)
  }

  /**
   * Calls back when the disk says that everything up to `index`, which is applied here, is committed; at once if it
   * already does.
   */
  whenCommitted(index: number, then: () => void): void {
    if (this.hooks.log.hardState.commit >= index) then()
    else {
      this.#waiting.push({ index, then })
      this.flushCommit()
    }
  }

  #notifyCommitted(): void {
    const { commit } = this.hooks.log.hardState
    while (this.#waiting.length > 0 && this.#waiting[0]!.index <= commit) this.#waiting.shift()!.then()
  }

  /** Resolves when the write in flight has ended. After that, only the commit index is still written. */
  async stop(): Promise<void> {
    const failed = this.#stopped
    this.#stopped = true
    this.#queue = []
    await this.#running
    if (!failed && this.#commit !== null && this.hooks.log.failure === null)
      await this.hooks.log.append([], this.#commit)
  }

  async #run(later: boolean): Promise<void> {
    try {
      if (later) await new Promise<void>((resolve) => this.hooks.defer(resolve))
      if (this.#stopped) return
      while (this.#queue.length > 0 || this.#flush || (this.#waiting.length > 0 && this.#commit !== null)) {
        const batch = this.#take()
        await this.#write(batch)
        if (this.#stopped) return
        this.#notifyCommitted()
        // Cleared first, since the callback for the last write has to find the worker idle.
        const idle = this.#queue.length === 0
        if (idle) this.#running = null
        this.hooks.written(batch.flatMap((m) => m.responses))
        if (idle) return
      }
    } catch (e) {
      this.#stopped = true
      this.#running = null
      this.hooks.failed(e)
    }
  }

  /** Takes the messages for the next write. A snapshot is a write of its own; entries of the same message follow it. */
  #take(): Message[] {
    let entries = 0
    let bytes = 0
    let n = 0
    while (n < this.#queue.length) {
      const m = this.#queue[n]!
      if (m.snapshot !== null && n > 0) break
      for (const e of m.entries) bytes += e.data.length
      entries += m.entries.length
      if (n > 0 && (entries > APPEND_ENTRIES_MAX || bytes > APPEND_BYTES_MAX)) break
      n++
      if (m.snapshot !== null) break
    }
    return this.#queue.splice(0, n)
  }

  async #write(batch: readonly Message[]): Promise<void> {
    const first = batch[0]
    if (first !== undefined && first.snapshot !== null) {
      this.#commit = null
      await this.hooks.install(first)
      if (first.entries.length > 0) await this.hooks.log.append(first.entries, hardStateOf(first))
      return
    }
    const entries: Entry[] = []
    let hardState: HardState | null = null
    for (const m of batch) {
      hardState = hardStateOf(m) ?? hardState
      if (m.entries.length === 0) continue
      // A later message may replace what an earlier one of the same batch appends.
      while (entries.length > 0 && entries[entries.length - 1]!.index >= m.entries[0]!.index) entries.pop()
      for (const e of m.entries) entries.push(e)
    }
    hardState ??= this.#commit
    const flush = this.#flush || this.#waiting.length > 0
    this.#flush = false
    if (entries.length === 0 && hardState === null) return
    const known = this.hooks.log.hardState
    if (!flush && entries.length === 0 && hardState?.term === known.term && hardState.vote === known.vote) {
      // Raft needs no sync for a commit index, so the answers do not wait for one.
      this.#commit = hardState
      return
    }
    await this.hooks.log.append(entries, hardState)
    this.#commit = null
    this.writes++
    this.entriesWritten += entries.length
  }
}

/**
 * A candidate asks for votes only when its own vote is durable. If the others alone elected it, it would send entries
 * in a term that its disk does not know. After a crash it could then win the same term again, and put other entries at
 * the same places.
 */
export function afterOwnVote(messages: readonly Message[]): readonly Message[] {
  const requests = messages.filter((m) => m.type === 'MsgVote')
  if (requests.length === 0) return messages
  const write = messages.find((m) => m.to === APPEND_THREAD)
  invariant(write !== undefined, 'raft: a candidate asks for votes without a new term')
  const held: Message = { ...write, responses: [...write.responses, ...requests] }
  return messages.filter((m) => m.type !== 'MsgVote').map((m) => (m === write ? held : m))
}
