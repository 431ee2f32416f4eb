import { type Clock, ShoalError } from '../common/index.js'
import type { Logger } from '../common/log.js'
import type { StateMachine } from './contract.js'
import type { DurableLog } from './log/durable-log.js'
import { FORMAT_MAX } from './log/keys.js'

/** The least time between two attempts, in ms. One fails on a full disk. */
const RETRY_MS = 10_000

export interface FormatHooks {
  readonly stateMachine: Pick<StateMachine, 'requiredFormat'>
  readonly log: Pick<DurableLog, 'raftId' | 'format' | 'raiseFormat'>
  readonly clock: Clock
  readonly logger: Logger
}

/** Raises the format of the member's directory to what its state requires, so that older versions refuse the directory. */
export class FormatUpdater {
  #attemptedMs = Number.NEGATIVE_INFINITY

  constructor(private readonly hooks: FormatHooks) {}

  /** To be called when the state has changed. The format is written before any entry that is appended later. */
  update(): void {
    const { stateMachine, log, clock, logger } = this.hooks
    if (log.format === FORMAT_MAX || clock.monotonic() - this.#attemptedMs < RETRY_MS) return
    const format = stateMachine.requiredFormat?.(log.raftId) ?? log.format
    if (format <= log.format) return
    this.#attemptedMs = clock.monotonic()
    log.raiseFormat(format).catch((caught: unknown) =>
      logger.warn('failed to raise the format of the raft state, retrying', {
        format,
        error: ShoalError.from(caught).message,
      }),
    )
  }
}
