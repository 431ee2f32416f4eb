import { type LogSegment, LogSegmentRange } from '#proto'
import { ShoalError, type Timer } from '../../common/index.js'
import { type Copy, type CopyStep, nextStep } from './copy-plan.js'
import type { ClientModules, NodeClient } from './node-client.js'
import {
  COPIES_MAX,
  COPY_PAUSE_MS,
  NODE_SEGMENTS_MAX,
  RECENT_MS,
  REPAIR_BYTES_PER_SECOND,
  REPAIR_DELAY_MS,
  WRITE_BACKOFF_MS,
} from './options.js'

/** How many segments are checked in one iteration of the event loop. */
const CHECKS_PER_SLICE = 1_000

interface Holder {
  readonly client: NodeClient
  readonly segmentIds: Set<string>
  /** It gets no copies until then, in ms of the monotonic clock. */
  backoffUntilMs: number
}

interface TrackedSegment {
  copies: Copy[]
  /** The ids of the nodes that have evicted or refused it. */
  refusedBy: string[]
}

/** Keeps two copies of each segment. It knows only what the connected nodes report, and stores nothing. */
export class Replicator {
  readonly #holders = new Map<string, Holder>()
  readonly #segments = new Map<string, TrackedSegment>()
  /** The ids of segments with new lines, and of those with a step in progress. */
  readonly #queue = new Set<string>()
  readonly #busy = new Set<string>()
  /** The ids of recent segments that had no target. */
  readonly #uncopied = new Set<string>()
  #managerIds: readonly string[] = []
  #repairTimer: Timer | null = null
  #isRepairing = false
  #isStopped = false

  constructor(private readonly modules: Pick<ClientModules, 'clock' | 'logger'>) {}

  /** Takes the ids of the healthy managers. */
  setManagers(ids: readonly string[]): void {
    if (ids.join() === this.#managerIds.join()) return
    this.#managerIds = ids
    for (const id of this.#uncopied) this.#queue.add(id)
    this.#repairLater()
    this.#runQueue()
  }

  /** Takes a node's report. The first one makes it a target for copies. */
  report(client: NodeClient, segments: readonly LogSegment[]): void {
    const { nodeId } = client
    const isNew = !this.#holders.has(nodeId)
    if (isNew) {
      this.#holders.set(nodeId, { client, segmentIds: new Set(), backoffUntilMs: Number.NEGATIVE_INFINITY })
      for (const id of this.#uncopied) this.#queue.add(id)
      this.#repairLater()
    }
    for (const segment of segments) {
      const known = this.#segments.get(segment.id)?.copies.find((copy) => copy.nodeId === nodeId)
      if (segment.bytes === 0 && known) this.#segments.get(segment.id)!.refusedBy.push(nodeId)
      this.#record({ ...segment, nodeId })
      if (segment.bytes === 0) continue
      if (known || this.#isRecent(segment)) this.#queue.add(segment.id)
      else this.#repairLater()
    }
    this.#runQueue()
  }

  /** Forgets a node whose connection has ended, and replaces its copies. */
  remove(nodeId: string): void {
    const holder = this.#holders.get(nodeId)
    if (!holder) return
    for (const id of [...holder.segmentIds]) {
      const copy = this.#segments.get(id)!.copies.find((other) => other.nodeId === nodeId)!
      this.#record({ ...copy, bytes: 0 })
      if (!copy.isOriginal && this.#isRecent(copy)) this.#queue.add(id)
    }
    this.#holders.delete(nodeId)
    this.#repairLater()
    this.#runQueue()
  }

  stop(): void {
    this.#isStopped = true
    this.#repairTimer?.cancel()
  }

  #isRecent({ lastMs }: LogSegment): boolean {
    return lastMs > this.modules.clock.now() - RECENT_MS
  }

  /** Records a copy's size; 0 removes it. A report may be older than the reply to a write, so a copy never shrinks. */
  #record(copy: Copy): void {
    const ids = this.#holders.get(copy.nodeId)?.segmentIds
    if (!ids || (!ids.has(copy.id) && ids.size >= NODE_SEGMENTS_MAX)) return
    const segment: TrackedSegment = this.#segments.get(copy.id) ?? { copies: [], refusedBy: [] }
    const known = segment.copies.find(({ nodeId }) => nodeId === copy.nodeId)
    if (known && copy.bytes > 0 && copy.bytes <= known.bytes) return
    segment.copies = segment.copies.filter((other) => other !== known)
    if (copy.bytes > 0) {
      segment.copies.push(copy)
      ids.add(copy.id)
    } else ids.delete(copy.id)
    if (segment.copies.length > 0) this.#segments.set(copy.id, segment)
    else {
      this.#segments.delete(copy.id)
      this.#uncopied.delete(copy.id)
    }
  }

  #nextStep(id: string): CopyStep | null {
    const { clock } = this.modules
    const segment = this.#segments.get(id)
    if (!segment || this.#isStopped) return null
    const canWrite = (nodeId: string): boolean =>
      (this.#holders.get(nodeId)?.backoffUntilMs ?? Number.POSITIVE_INFINITY) <= clock.monotonic()
    // A healthy manager without a connection is about to get one, as after an election.
    const isConnecting = this.#managerIds.some((nodeId) => !this.#holders.has(nodeId))
    return nextStep(segment.copies, segment.refusedBy, {
      managers: this.#managerIds.filter(canWrite),
      workers: () => (isConnecting ? [] : [...this.#holders.keys()].filter(canWrite)),
    })
  }

  #runQueue(): void {
    for (const id of this.#queue) {
      if (this.#busy.size >= COPIES_MAX) return
      if (this.#busy.has(id)) continue
      this.#queue.delete(id)
      this.#uncopied.delete(id)
      const step = this.#nextStep(id)
      if (step)
        void this.#run(id, step, Number.POSITIVE_INFINITY).then((mayContinue) => {
          if (mayContinue) this.#queue.add(id)
          this.#runQueue()
        })
      else if (this.#segments.get(id)?.copies.length === 1) this.#uncopied.add(id)
    }
  }

  #repairLater(): void {
    if (this.#isStopped) return
    this.#repairTimer ??= this.modules.clock.after(REPAIR_DELAY_MS, () => {
      this.#repairTimer = null
      if (this.#isRepairing) this.#repairLater()
      else void this.#repair()
    })
  }

  /** Checks all segments, and copies one at a time. */
  async #repair(): Promise<void> {
    this.#isRepairing = true
    for (const [index, id] of [...this.#segments.keys()].entries()) {
      if (index % CHECKS_PER_SLICE === 0) await this.modules.clock.sleep(0)
      for (let step = this.#nextStep(id); step && !this.#busy.has(id); step = this.#nextStep(id)) {
        const mayContinue = await this.#run(id, step, REPAIR_BYTES_PER_SECOND)
        this.#runQueue()
        if (!mayContinue) break
      }
    }
    this.#isRepairing = false
  }

  /** Runs a step, and pauses. Resolves to false if it has failed, and the next one would be the same. */
  async #run(id: string, step: CopyStep, bytesPerSecond: number): Promise<boolean> {
    const { clock, logger } = this.modules
    this.#busy.add(id)
    try {
      const bytes = step.kind === 'copy' ? await this.#copy(step) : await this.#removeCopy(step.copy)
      await clock.sleep(COPY_PAUSE_MS + (1000 * bytes) / bytesPerSecond)
      return true
    } catch (caught) {
      logger.debug('failed to replicate a log segment', { segmentId: id, error: String(caught) })
      this.#repairLater()
      return false
    } finally {
      this.#busy.delete(id)
    }
  }

  async #removeCopy(copy: Copy): Promise<0> {
    this.#record({ ...copy, bytes: 0 })
    await this.#holders.get(copy.nodeId)!.client.call({ remove: copy })
    return 0
  }

  /** Copies the next part of a segment. Resolves to its size. */
  async #copy({ source, targetId, offset }: CopyStep & { kind: 'copy' }): Promise<number> {
    const { clock, logger } = this.modules
    const target = this.#holders.get(targetId)!
    const range = LogSegmentRange.create({ segment: source, offset })
    const { data } = await this.#holders.get(source.nodeId)!.client.call({ read: range })
    if (data.length === 0) throw new Error('the file is shorter than its node has reported')
    try {
      const { segments } = await target.client.call({ write: { ...range, data } })
      const bytes = segments[0]?.bytes ?? 0
      if (bytes === 0) this.#segments.get(source.id)?.refusedBy.push(targetId)
      this.#record({ ...source, ...segments[0], id: source.id, bytes, nodeId: targetId })
    } catch (caught) {
      const { code, message } = ShoalError.from(caught)
      if (code === 'segmentRefused') this.#segments.get(source.id)?.refusedBy.push(targetId)
      // After `wrongOffset`, the node's report with the right size is on its way.
      else if (code !== 'wrongOffset' && target.backoffUntilMs <= clock.monotonic()) {
        if (!target.client.isClosed) logger.warn('failed to copy logs to a node', { nodeId: targetId, error: message })
        target.backoffUntilMs = clock.monotonic() + WRITE_BACKOFF_MS
        this.#repairLater()
      }
    }
    return data.length
  }
}
