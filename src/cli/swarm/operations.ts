import { printable } from '../../common/printable.js'
import { type Cli, type Command, Exit } from '../command.js'
import { align } from '../format/table.js'
import { type OperationJson, operationPath, summaryOf, waitUntilEnded } from '../operation-wait.js'
import { pollerFor } from '../polling.js'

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
        await api.post(`${operationPath(cancel)}/cancel`)
        return cli.out(`${cancel}\n`)
      }
      const operations = await api.get<OperationJson[]>('/shoal/operations')
      const rows = operations.map((operation) => {
        const { state, message } = summaryOf(operation)
        return [operation.ID, operation.Kind, state, printable(message)].join('\t')
      })
      cli.out(align(['ID\tKIND\tSTATE\tMESSAGE', ...rows]))
    })
}
