import type { Task } from '#proto'
import { type Clock, Mutex, type Timer } from '../../common/index.js'
import { type SegmentStore, segmentName, TIMELINE } from '../history/index.js'
import { EntryFolder } from './fold.js'
import type { Occurrence } from './occurrence.js'
import { FLUSH_MS, PENDING_MAX } from './options.js'
import { readEntries } from './query.js'

export interface EntryWriterModules {
  readonly history: SegmentStore
  readonly clock: Clock
  readonly onFailedTask: (task: Task, entryId: string, timeMs: number) => void
}

/** Stores occurrences in batches. The first after a pause is stored at once. */
export class EntryWriter {
  readonly #mutex = new Mutex()
  #pending: Occurrence[] = []
  #timer: Timer | null = null
  #nextFlushMs = 0
  #isStopped = false

  constructor(private readonly modules: EntryWriterModules) {}

  add(occurrence: Occurrence): void {
    const { clock } = this.modules
    // Only failed tasks can come faster than a slow disk takes them.
    if (this.#isStopped || this.#pending.length >= (occurrence.kind === 'task' ? PENDING_MAX : 2 * PENDING_MAX)) return
    this.#pending.push(occurrence)
    this.#timer ??= clock.after(Math.max(0, this.#nextFlushMs - clock.monotonic()), () => void this.flush())
  }

  flush(): Promise<void> {
    return this.#mutex.run(async () => {
      if (this.#pending.length === 0) return
      const { history, clock, onFailedTask } = this.modules
      this.#timer?.cancel()
      this.#timer = null
      this.#nextFlushMs = clock.monotonic() + FLUSH_MS
      const folders = new Map<string, EntryFolder>()
      for (const occurrence of this.#pending.splice(0)) {
        const name = segmentName(TIMELINE, occurrence.timeMs)
        if (!folders.has(name)) folders.set(name, new EntryFolder(await readEntries(history, name)))
        const entryId = folders.get(name)!.add(occurrence)
        if (occurrence.failedTask) onFailedTask(occurrence.failedTask, entryId, occurrence.timeMs)
      }
      for (const [name, folder] of folders) await history.merge(name, folder.changedRecords())
    })
  }

  stop(): Promise<void> {
    this.#isStopped = true
    return this.flush()
  }
}
