import { appendFile, closeSync, openSync } from 'node:fs'
import { mkdir, readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import type { NetworkUpdate } from '#proto'
import { isOutOfSpace, type Logger, parseWithChecksum, stringifyWithChecksum } from '../../common/index.js'
import { RecordStore } from '../record-store.js'
import { advance, type NetworkState } from './network-state.js'

/**
 * How many journal entries a record may have before it is compacted. A larger network may have one for each endpoint
 * and service, so that the bytes written for a change do not grow with the network.
 */
const MAX_JOURNAL_ENTRIES = 500

interface Saved {
  readonly state: NetworkState
}

/** The journal of a record. */
interface Journal {
  count: number
  readonly countMax: number
  /** Opened with the first entry and kept open, which saves two thread pool round trips for each. */
  fd: number | null
}

const append = promisify<number, string>(appendFile)

/**
 * Persists the cluster's networks. Each has a snapshot and an append-only journal with a line for each change since. If
 * a crash has damaged a line, the changes from there on are dropped, and the managers resend them.
 */
export class NetworkStore<T extends Saved> {
  readonly #store: RecordStore<T>
  readonly #journalDir: string
  readonly #journals = new Map<string, Journal>()

  constructor(
    dir: string,
    private readonly log: Logger,
  ) {
    this.#store = new RecordStore(join(dir, 'networks'), 'process', log)
    this.#journalDir = join(dir, 'changes')
  }

  async load(): Promise<Map<string, T>> {
    this.close()
    await mkdir(this.#journalDir, { recursive: true, mode: 0o700 })
    const found = await this.#store.load()
    for (const [id, record] of found) {
      const lines = await readFile(this.#file(id), 'utf8').catch(() => '')
      if (lines === '') continue
      const onDamage = (): void =>
        this.log.warn('journal is damaged: the managers resend the rest of it', { path: this.#file(id) })
      const whole = { ...record, state: replayJournal(record.state, lines, onDamage) }
      found.set(id, whole)
      await this.put(id, whole)
    }
    return found
  }

  async put(id: string, record: T): Promise<void> {
    try {
      await this.#store.put(id, record)
    } catch (caught) {
      return this.#skipIfFull(id, caught)
    }
    // The changes are older than the new record. If the file stays, they do not fit to it and are skipped.
    await this.#drop(id)
    const { endpoints, services } = record.state
    const countMax = Math.max(MAX_JOURNAL_ENTRIES, Object.keys(endpoints).length + Object.keys(services).length)
    this.#journals.set(id, { count: 0, countMax, fd: null })
  }

  /** `record`: the network after the update, which is an incremental one. */
  async change(id: string, u: NetworkUpdate, record: T): Promise<void> {
    const journal = this.#journals.get(id)
    if (!journal || journal.count >= journal.countMax) return this.put(id, record)
    journal.count++
    try {
      journal.fd ??= openSync(this.#file(id), 'a', 0o600)
      await append(journal.fd, `${stringifyWithChecksum(u)}\n`)
    } catch (caught) {
      this.#skipIfFull(id, caught)
    }
  }

  /** A full disk must not keep stopped tasks in the load balancer. The next change writes the whole record. */
  #skipIfFull(id: string, caught: unknown): void {
    if (!isOutOfSpace(caught)) throw caught
    this.#closeJournal(id)
  }

  async delete(id: string): Promise<void> {
    await this.#store.delete(id)
    await this.#drop(id)
  }

  /** Closes all files. */
  close(): void {
    for (const { fd } of this.#journals.values()) if (fd !== null) closeSync(fd)
    this.#journals.clear()
  }

  #closeJournal(id: string): void {
    const fd = this.#journals.get(id)?.fd
    this.#journals.delete(id)
    if (fd != null) closeSync(fd)
  }

  async #drop(id: string): Promise<void> {
    this.#closeJournal(id)
    await rm(this.#file(id), { force: true })
  }

  #file(id: string): string {
    return join(this.#journalDir, `${id}.jsonl`)
  }
}

/** The state after the changes in such a file. `from` must not be used any more. */
export function replayJournal(from: NetworkState, lines: string, onDamage?: () => void): NetworkState {
  let state = from
  for (const line of lines.split('\n').slice(0, -1)) {
    const update = parsed(line)
    if (!update) {
      onDamage?.()
      break
    }
    const result = advance(state, update)
    if (result.ok) state = result.state
  }
  return state
}

function parsed(line: string): NetworkUpdate | null {
  try {
    return parseWithChecksum<NetworkUpdate>(line)
  } catch {
    return null
  }
}
