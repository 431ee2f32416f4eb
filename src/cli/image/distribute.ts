import { type Cli, type Command, Exit } from '../command.js'
import { showProgress } from '../progress.js'

/** Names of nodes. Several are separated by commas, or given with several flags. */
const names = (value: string, all: string[] = []): string[] => [
  ...all,
  ...value.split(',').flatMap((n) => n.trim() || []),
]

export function registerDistribute(parent: Command, cli: Cli): void {
  parent
    .command('distribute')
    .description('Copy an image from one node to other nodes of the swarm')
    .argument('<image>')
    .option('--nodes <names>', 'target nodes, by hostname or ID (comma separated)', names)
    .option('--all', 'copy to all ready nodes (default)')
    .option('-q, --quiet', 'suppress progress output')
    .action(async (reference: string, f: { nodes?: string[]; all?: boolean; quiet?: boolean }) => {
      if (f.nodes && f.all) throw new Exit(1, '--nodes and --all are mutually exclusive')
      const stream = await (await cli.api()).stream('POST', '/shoal/images/distribute', {
        query: { reference, node: f.nodes },
      })
      await showProgress(cli, stream, { quiet: f.quiet ?? false })
    })
}
