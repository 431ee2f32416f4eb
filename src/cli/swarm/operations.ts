import { printable } from '../../common/printable.js'
import { type Cli, type Command, Exit } from '../command.js'
import { align } from '../format/table.js'
import { type Poller, pollerFor } from '../polling.js'

const POLL_MS = 500

type OperationJson = Readonly<Record<'ID' | 'Kind' | 'State' | 'Message', string>>

const pathOf = (id: string): string => `/shoal/operations/${encodeURIComponent(id)}`

export function registerOperations(parent: Command, cli: Cli): void {
  parent
    .command('operations')
    .description('List the deploys, moves, restores, rebalances, reboots and upgrades in progress')
    .option('--cancel <id>', 'cancel an operation')
    .option('--wait <id>', 'wait until an operation has ended, and fail unless it has completed')
    .action(async ({ cancel, wait }: { cancel?: string; wait?: string }) => {
      if (cancel !== undefined && wait !== undefined) throw new Exit(1, 'use either --cancel or --wait')
      if ((cancel ?? wait) === '') throw new Exit(1, 'the ID is empty: see shoal swarm operations')
      const api = await cli.api()
      if (wait) return waitUntilEnded(pollerFor(api, cli), cli, wait)
      if (cancel) {
        await api.post(`${pathOf(cancel)}/cancel`)
        return cli.out(`${cancel}\n`)
      }
      const operations = await api.get<OperationJson[]>('/shoal/operations')
      const rows = operations.map((o) => [o.ID, o.Kind, o.State, printable(o.Message)].join('\t'))
      cli.out(align(['ID\tKIND\tSTATE\tMESSAGE', ...rows]))
    })
}

/** Prints each change. @throws Exit unless the operation completes */
export async function waitUntilEnded(poller: Poller, cli: Pick<Cli, 'out'>, id: string): Promise<void> {
  for (let shown = ''; ; await poller.clock.sleep(POLL_MS)) {
    const { Kind, State, Message } = await poller.get<OperationJson>(pathOf(id))
    const line = printable(`${Kind} ${State}${Message && Message !== State ? `: ${Message}` : ''}`)
    if (State !== 'running' && State !== 'completed') throw new Exit(1, line)
    if (line !== shown) cli.out(`${line}\n`)
    if (State === 'completed') return
    shown = line
  }
}
