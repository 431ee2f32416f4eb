import type { LogDeletionJson } from '../../common/api/log-search.js'
import { type Cli, type Command, confirm, Exit } from '../command.js'

/** `service purge-logs` deletes a service's kept lines on all nodes. */
export function registerPurgeLogs(parent: Command, cli: Cli): void {
  parent
    .command('purge-logs')
    .description('Delete the kept log lines of a service on all nodes')
    .argument('<service>')
    .option('-f, --force', 'do not prompt for confirmation')
    .action(async (name: string, { force }: { force?: boolean }) => {
      await confirm(cli, force, `WARNING! This will delete all kept log lines of service ${name}.`).catch(
        (caught: unknown) => {
          throw caught instanceof Exit ? new Exit(1, 'nothing was deleted; use --force to skip the question') : caught
        },
      )
      const api = await cli.api()
      const { Service, PendingNodes } = await api.delete<LogDeletionJson>(
        `/shoal/services/${encodeURIComponent(name)}/logs`,
      )
      cli.out(`Deleted the kept lines of ${Service}.\n`)
      if (PendingNodes.length > 0)
        cli.err(
          `WARNING: these nodes did not answer, and delete theirs when they are back: ${PendingNodes.join(', ')}\n`,
        )
      cli.err("The service's existing containers keep their own log files until they are removed.\n")
    })
}
