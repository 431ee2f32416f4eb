import { printable } from '../../common/printable.js'
import { type Cli, type Command, Exit, unsigned } from '../command.js'
import { align } from '../format/table.js'
import { failed, followOperation, type OperationStatus } from '../operation-wait.js'
import { type Poller, pollerFor } from '../polling.js'

interface Move {
  Service: string
  TaskID: string
  Slot: number
  From: string
  To: string
}

interface MoveStatus extends Move {
  State: 'queued' | 'started' | 'completed' | 'failed' | 'cancelled'
  Error: string
}

interface Plan {
  ID: string
  Moves: Move[]
  Skipped: { Service: string; Reason: string }[]
  Remaining: number
}

interface RebalanceFlags {
  cancel?: boolean
  detach?: boolean
  dryRun?: boolean
  maxMoves?: number
}

const count = (n: number, noun: string): string => `${n} ${noun}${n === 1 ? '' : 's'}`

export function registerRebalance(parent: Command, cli: Cli): void {
  parent
    .command('rebalance')
    .description('Move running tasks to even the load of the nodes')
    .argument('[service...]')
    .option('--cancel', 'cancel all moves that have not finished')
    .option('-d, --detach', 'do not wait until the tasks have moved')
    .option('--dry-run', 'only show the moves')
    .option('--max-moves <n>', 'move at most this many tasks', unsigned)
    .action(async (services: string[], f: RebalanceFlags) => {
      if (f.cancel && (services.length > 0 || f.dryRun || f.detach || f.maxMoves !== undefined))
        throw new Exit(1, '--cancel cancels all moves: use it without services and other options')
      const api = await cli.api()
      if (f.cancel) {
        const { Cancelled } = await api.delete<{ Cancelled: number }>('/shoal/rebalance')
        return cli.out(`Cancelled ${count(Cancelled, 'move')}.\n`)
      }
      const body = { Services: services, DryRun: f.dryRun ?? false, MaxMoves: f.maxMoves }
      const plan = await api.post<Plan>('/shoal/rebalance', { body })
      showPlan(cli, plan)
      const tasks = count(plan.Moves.length, 'task')
      if (plan.Moves.length === 0) cli.out('No tasks to move.\n')
      else if (f.dryRun) cli.out(`Would move ${tasks}.\n`)
      else if (f.detach) cli.out(`Moving ${tasks}.\n`)
      else await waitForMoves(pollerFor(api, cli), cli, plan)
    })
}

function showPlan(cli: Cli, { Moves, Skipped, Remaining }: Plan): void {
  for (const s of Skipped) cli.out(`${printable(`Skipped: ${s.Service} ${s.Reason}`)}\n`)
  const rows = Moves.map((m) => [`${m.Service}.${m.Slot}`, m.From, m.To].map((cell) => printable(cell)).join('\t'))
  if (rows.length > 0) cli.out(align(['TASK\tFROM\tTO', ...rows]))
  if (Remaining > 0) cli.out(`Left for another rebalance: ${count(Remaining, 'move')}.\n`)
}

/** Prints each change of a move's state. @throws Exit unless all moves were completed */
async function waitForMoves(poller: Poller, cli: Cli, plan: Plan): Promise<void> {
  const unfinished = new Map(plan.Moves.map((move) => [move.TaskID, move]))
  const started = new Set<string>()
  let completed = 0
  const read = async (): Promise<MoveStatus[]> =>
    (await poller.get<{ Moves: MoveStatus[] }>('/shoal/rebalance', { id: plan.ID })).Moves
  const statusOf = (moves: MoveStatus[]): OperationStatus => {
    const statuses = new Map(moves.map((status) => [status.TaskID, status]))
    for (const [id, move] of unfinished) {
      const { State, Error: error } = statuses.get(id) ?? { State: 'cancelled', Error: 'the task was removed' }
      const show = (text: string): void => cli.out(`${printable(`${move.Service}.${move.Slot}: ${text}`)}\n`)
      if (State === 'queued' || (State === 'started' && started.has(id))) continue
      if (State === 'started') {
        started.add(id)
        show(`starting on ${move.To}`)
        continue
      }
      unfinished.delete(id)
      if (State === 'completed') show(`moved to ${move.To} (${++completed}/${plan.Moves.length})`)
      else show(`move to ${move.To} ${State}: ${error}`)
    }
    if (unfinished.size > 0) return { state: 'running' }
    if (completed < plan.Moves.length) return failed(`moved ${completed} of ${count(plan.Moves.length, 'task')}`)
    return { state: 'completed', message: `Moved ${count(completed, 'task')}.` }
  }
  await followOperation(poller, { read, statusOf }, (line) => cli.out(`${line}\n`))
}
