import type { MaintenanceJson } from '../../common/api/gateway.js'
import { listOf } from '../../common/list-of.js'
import { type Cli, type Command, collect, Exit } from '../command.js'
import { stackResourcePath } from './summary.js'

/** `gateway maintenance on` and `off`. */
export function registerMaintenance(parent: Command, cli: Cli): void {
  const maintenance = parent.command('maintenance').description("Show a stack's visitors its page for status 503")
  const report = ({ PendingGateways }: MaintenanceJson, text: string): void => {
    if (PendingGateways.length > 0)
      throw new Exit(
        1,
        `the change is stored, but is not applied yet on ${listOf(PendingGateways)}: see \`shoal gateway ls\``,
      )
    cli.out(`${text}\n`)
  }

  maintenance
    .command('on')
    .description("Answer the requests for a stack's domains with status 503; its services keep running")
    .argument('<stack>')
    .option('--allow <cidr>', 'address or subnet of the clients that still reach the stack (repeatable)', collect)
    .action(async (stack: string, { allow = [] }: { allow?: string[] }) => {
      const Allow = allow.flatMap((list) => list.split(',')).map((entry) => entry.trim())
      const path = stackResourcePath(stack, 'maintenance')
      const exception = Allow.length > 0 ? `, except those from ${listOf(Allow)}` : ''
      report(
        await (await cli.api()).post<MaintenanceJson>(path, { body: { Allow } }),
        `Visitors of ${stack} get status 503${exception}. To end that, run: shoal gateway maintenance off ${stack}`,
      )
    })

  maintenance
    .command('off')
    .description("Pass the requests for a stack's domains to its services again")
    .argument('<stack>')
    .action(async (stack: string) =>
      report(
        await (await cli.api()).delete<MaintenanceJson>(stackResourcePath(stack, 'maintenance')),
        `Maintenance mode of ${stack} is off.`,
      ),
    )
}
