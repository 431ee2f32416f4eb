import type { Writes } from './driver.js'

/** The acknowledged writes of one volume: which of them a task has to find, and which have to be in some copy. */
export class VolumeModel {
  /** When each write was acknowledged, in ms since 1970. */
  readonly #acknowledgedMs = new Map<number, number>()
  /** The writes whose deletion no command has announced. */
  readonly #kept = new Set<number>()
  /** The running task has to have one of these. There are several if a command has left its result open. */
  #expected: Writes[] = [[]]
  /** What was expected at some time since the last write. A task may have started then. */
  #superseded: Writes[] = []

  /** Records a write, and all that the task had with it. Later tasks have to find the same. */
  acknowledge(id: number, contents: Writes, nowMs: number): void {
    this.#acknowledgedMs.set(id, nowMs)
    const acknowledged = [...new Set([...contents, id])].filter((write) => this.#acknowledgedMs.has(write))
    for (const write of acknowledged) this.#kept.add(write)
    this.#expected = [acknowledged]
    this.#superseded = []
  }

  /** The writes that the volume has, whichever result its last commands had. */
  get current(): Writes {
    return this.#expected.reduce((common, writes) => common.filter((id) => writes.includes(id)))
  }

  /** A command has announced that the data is now one of these. The former writes still have to be in a copy. */
  replace(alternatives: readonly Writes[]): void {
    if (alternatives.length === 0) return
    this.#superseded.push(...this.#expected)
    this.#expected = []
    this.allow(alternatives)
  }

  /** As `replace`, but the data may also stay as it is. */
  allow(alternatives: readonly Writes[]): void {
    this.#expected.push(...alternatives.map((writes) => writes.filter((id) => this.#acknowledgedMs.has(id))))
  }

  /** A failover has announced that it has the writes up to that time. */
  failOver(keptUntilMs: number): void {
    this.allow(this.#expected.map((writes) => writes.filter((id) => this.#acknowledgedMs.get(id)! < keptUntilMs)))
  }

  /** A command has announced the deletion of the current data. */
  remove(): void {
    for (const id of this.#expected.flat()) this.#kept.delete(id)
    this.replace([[]])
  }

  /** A command has returned to a restore point. The later writes are only in another point, which a move leaves behind. */
  revert(writes: Writes, nowMs: number): void {
    // For a standby, the writes that come back are new.
    for (const id of writes) if (!this.current.includes(id)) this.#acknowledgedMs.set(id, nowMs)
    for (const id of this.#expected.flat()) if (!writes.includes(id)) this.#kept.delete(id)
    this.replace([writes])
  }

  /** A command has announced the deletion of a retired copy. That never excuses the loss of current data. */
  prune(writes: Writes): void {
    const { current } = this
    for (const id of writes) if (!current.includes(id)) this.#kept.delete(id)
  }

  /** The expected writes that a running task lacks. */
  missingInTask(contents: Writes): Writes {
    return fewestMissing(this.#expected, contents)
  }

  /** The expected writes that a task lacked when it started, at any time since the last write. */
  missingAtStart(contents: Writes): Writes {
    return fewestMissing([...this.#expected, ...this.#superseded], contents)
  }

  /** The writes that are in none of the copies, although no command has announced their deletion. */
  lost(copies: readonly Writes[]): Writes {
    return fewestMissing([[...this.#kept]], copies.flat())
  }
}

function fewestMissing(alternatives: readonly Writes[], contents: Writes): Writes {
  const missing = alternatives.map((writes) => writes.filter((id) => !contents.includes(id)))
  return missing.sort((a, b) => a.length - b.length)[0]!
}
