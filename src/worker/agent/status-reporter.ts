import { AgentMessage, TaskStatus, TaskStatusBatch } from '#proto'
import type { Clock, Timer } from '../../common/index.js'
import { STATUS_BATCH_DELAY_MS, STATUS_BYTES_MAX, STATUS_TEXT_MAX, STATUSES_MAX } from '../options.js'

/**
 * Queues task statuses until a manager acknowledges them, only the latest for each task. One batch is in flight at a
 * time. Statuses that are unacknowledged when a session ends are resent in the next one.
 */
export class StatusReporter {
  readonly #unacknowledged = new Map<string, TaskStatus>()
  /** The status in the current batch, by task. */
  #inFlight: Map<string, TaskStatus> | null = null
  #sequence = 0
  #send: ((message: AgentMessage) => void) | null = null
  #timer: Timer | null = null

  constructor(
    private readonly clock: Clock,
    /** Whether more statuses will come in a moment. */
    private readonly isMoreComing: () => boolean = () => false,
  ) {}

  enqueue(taskId: string, status: TaskStatus): void {
    this.#unacknowledged.set(taskId, { ...status, message: truncate(status.message), err: truncate(status.err) })
    this.#scheduleFlush()
  }

  /** Call it when a session is registered. Its sequence numbers begin again. */
  attach(send: (message: AgentMessage) => void): void {
    this.#send = send
    this.#inFlight = null
    this.#sequence = 0
    this.#scheduleFlush()
  }

  detach(): void {
    this.#send = null
    this.#inFlight = null
    this.#timer?.cancel()
    this.#timer = null
  }

  /** Call it when the manager has stored the batch. */
  acknowledge(sequence: number): void {
    if (this.#inFlight === null || sequence < this.#sequence) return
    for (const [taskId, status] of this.#inFlight)
      if (this.#unacknowledged.get(taskId) === status) this.#unacknowledged.delete(taskId)
    this.#inFlight = null
    this.#scheduleFlush()
  }

  get pending(): number {
    return this.#unacknowledged.size
  }

  #scheduleFlush(): void {
    if (this.#send === null || this.#inFlight !== null || this.#unacknowledged.size === 0) return
    if (this.isMoreComing()) this.#timer ??= this.clock.after(STATUS_BATCH_DELAY_MS, () => this.#flush())
    else this.#flush()
  }

  #flush(): void {
    this.#timer?.cancel()
    this.#timer = null
    if (this.#send === null || this.#inFlight !== null || this.#unacknowledged.size === 0) return
    this.#inFlight = new Map()
    let bytes = 0
    for (const [taskId, status] of this.#unacknowledged) {
      if (this.#inFlight.size >= STATUSES_MAX || bytes >= STATUS_BYTES_MAX) break
      bytes += TaskStatus.encode(status).length
      this.#inFlight.set(taskId, status)
    }
    const updates = [...this.#inFlight].map(([taskId, status]) => ({ taskId, status }))
    this.#send(AgentMessage.create({ statuses: TaskStatusBatch.create({ sequence: ++this.#sequence, updates }) }))
  }
}

const truncate = (text: string): string =>
  text.length > STATUS_TEXT_MAX ? `${text.slice(0, STATUS_TEXT_MAX)}... (truncated)` : text
