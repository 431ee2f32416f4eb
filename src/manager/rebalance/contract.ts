import type { TaskMoveState } from '#proto'

/** The most moves that one plan has. A further rebalance makes the rest. */
export const MOVES_MAX = 10_000

export interface RebalanceRequest {
  /** Names or ids; empty: all services. */
  readonly services: readonly string[]
  readonly isDryRun: boolean
  /** From 1 to MOVES_MAX. */
  readonly maxMoves: number
}

/** The replacement of a running task by one on another node. */
export interface PlannedMove {
  readonly serviceId: string
  readonly service: string
  readonly taskId: string
  readonly slot: number
  /** Host names. */
  readonly from: string
  readonly to: string
  readonly toNodeId: string
}

/** A service whose tasks stay where they are, or not all of whose tasks can be spread. */
export interface SkippedService {
  readonly service: string
  /** Continues a sentence that begins with the service's name. */
  readonly reason: string
  /** Whether a later plan may include the service without a change by the operator. */
  readonly isTemporary: boolean
}

export interface RebalancePlan {
  /** The most useful first, but after the moves of the services that theirs has to run with. */
  readonly moves: readonly PlannedMove[]
  readonly skipped: readonly SkippedService[]
  /** How many moves were left out because of `maxMoves`. */
  readonly remaining: number
}

export interface MoveStatus extends PlannedMove {
  readonly state: TaskMoveState
  /** Why it failed or was cancelled. */
  readonly error: string
}

/** Rebalancing, on any manager. The leader carries the moves out. */
export interface RebalanceApi {
  /**
   * Plans moves and, unless it is a dry run, queues them. `id` is "" if none was queued.
   *
   * @throws notFound `serviceNotFound`; conflict `managersTooOld`
   */
  start(request: RebalanceRequest): Promise<RebalancePlan & { readonly id: string }>
  /** The moves of one rebalance, as far as their tasks still exist. With "": all unfinished moves. */
  status(id: string): Promise<readonly MoveStatus[]>
  /** Cancels all unfinished moves, and returns their number. Their tasks keep running where they are. */
  cancel(): Promise<number>
}
