// `shoal backup rm`.

import { printable } from '../../common/printable.js'
import { type Cli, type Command, Exit, readLine } from '../command.js'
import { showProgress } from '../progress.js'
import { isCiJob } from '../stdin.js'
import { waitForTarget } from './waiting.js'

interface RemoveFlags {
  readonly all?: boolean
  readonly force?: boolean
  readonly target?: string
  readonly yes?: boolean
}

/** The response to a dry run. */
interface RemovalJson {
  readonly Volume: string
  readonly Target: string
  readonly IDs: readonly string[]
}

const PATH = '/shoal/backups/remove'

export function registerRemove(parent: Command, cli: Cli): void {
  parent
    .command('rm')
    .alias('remove')
    .description('Delete backups with their data. Give a volume and IDs, only one ID, or a volume and --all')
    .argument('<volume|id>', 'with only an ID, the backups of all volumes and of the swarm are searched')
    .argument('[id...]', 'as "shoal backup ls" shows it')
    .option('--all', 'delete all backups of the volume or group')
    .option('-f, --force', 'also delete pinned backups, and the last good backup or dump of data that still exists')
    .option('--target <name>', 'only delete from this target')
    .option('-y, --yes', 'with --all: do not prompt for confirmation')
    .action(async (first: string, ids: string[], { yes, ...flags }: RemoveFlags) => {
      if (flags.all && ids.length > 0) throw new Exit(1, 'give either the IDs of backups or --all')
      const query = {
        ...flags,
        ...(flags.all || ids.length > 0 ? { volume: first, snapshot: ids } : { snapshot: first }),
      }
      const api = await cli.api()
      if (flags.all && !yes) {
        const planned = api.post<RemovalJson>(PATH, { query: { ...query, dryRun: true } })
        await confirmRemoval(cli, await waitForTarget(cli, planned))
      }
      const progress = await waitForTarget(cli, api.stream('POST', PATH, { query }))
      await showProgress(cli, progress, { quiet: false })
    })
}

async function confirmRemoval(cli: Cli, { Volume, Target, IDs }: RemovalJson): Promise<void> {
  // The answer can come from a pipe, but never from the terminal of a CI job.
  if (process.stdin.isTTY && isCiJob())
    throw new Exit(1, 'nothing was deleted, since a CI job cannot confirm it: use --yes')
  const backups = IDs.length === 1 ? 'the only backup' : `all ${IDs.length} backups`
  cli.out(printable(`WARNING! This deletes ${backups} of ${Volume} on ${Target}, and cannot be undone.`))
  cli.out('\nAre you sure you want to continue? [y/N] ')
  if (!/^y(es)?$/i.test((await readLine()).trim())) throw new Exit(1, 'nothing was deleted: confirm, or use --yes')
}
