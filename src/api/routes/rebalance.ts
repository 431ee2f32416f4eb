import type { FastifyInstance } from 'fastify'
import { TaskMoveState } from '#proto'
import { invalid } from '../../common/index.js'
import { MOVES_MAX, type PlannedMove } from '../../manager/index.js'
import { type ShapeOf, strictObject } from '../body.js'
import type { ApiModules } from '../contract.js'
import { type Query, text } from '../query.js'

interface RebalanceBody {
  readonly Services?: string[] | null
  readonly DryRun?: boolean | null
  readonly MaxMoves?: number | null
}
const REBALANCE_BODY: ShapeOf<RebalanceBody> = { Services: 'string[]', DryRun: 'boolean', MaxMoves: 'number' }

const STATES: Readonly<Record<TaskMoveState, string>> = {
  [TaskMoveState.TASK_MOVE_QUEUED]: 'queued',
  [TaskMoveState.TASK_MOVE_STARTED]: 'started',
  [TaskMoveState.TASK_MOVE_COMPLETED]: 'completed',
  [TaskMoveState.TASK_MOVE_FAILED]: 'failed',
  [TaskMoveState.TASK_MOVE_CANCELLED]: 'cancelled',
}

/** Moves of running tasks that even the load of the nodes (docs/api.md). */
export function registerRebalance(app: FastifyInstance, m: ApiModules): void {
  app.post('/shoal/rebalance', async (request) => {
    const body = strictObject<RebalanceBody>(request.body ?? {}, REBALANCE_BODY, 'rebalance request')
    const maxMoves = body.MaxMoves ?? MOVES_MAX
    if (!Number.isInteger(maxMoves) || maxMoves < 1 || maxMoves > MOVES_MAX)
      throw invalid('badMaxMoves', `invalid maximum of moves ${maxMoves}: use a whole number from 1 to ${MOVES_MAX}`)
    const plan = await m.cluster
      .features()
      .rebalance.start({ services: body.Services ?? [], isDryRun: body.DryRun ?? false, maxMoves })
    return {
      ID: plan.id,
      Moves: plan.moves.map(moveJson),
      Skipped: plan.skipped.map((s) => ({ Service: s.service, Reason: s.reason })),
      Remaining: plan.remaining,
    }
  })

  app.get('/shoal/rebalance', async (request) => {
    const moves = await m.cluster.features().rebalance.status(text(request.query as Query, 'id'))
    return { Moves: moves.map((move) => ({ ...moveJson(move), State: STATES[move.state], Error: move.error })) }
  })

  app.delete('/shoal/rebalance', async () => ({ Cancelled: await m.cluster.features().rebalance.cancel() }))
}

const moveJson = (move: PlannedMove): object => ({
  Service: move.service,
  TaskID: move.taskId,
  Slot: move.slot,
  From: move.from,
  To: move.to,
})
