// The commands that list and cancel running builds.
import type { BuildListJson } from '../../common/api/builds.js'
import { printable } from '../../common/printable.js'
import { type Cli, type Command, forEach, type ListFlags, printList } from '../command.js'
import { ago } from '../format/units.js'

const COLUMNS = {
  ID: 'ID',
  Node: 'NODE',
  User: 'USER',
  Stack: 'STACK',
  Image: 'IMAGE',
  Started: 'STARTED',
  Step: 'STEP',
}
const STEP_LENGTH_MAX = 60

/** Registers `ps` and `cancel`. */
export function registerRunningBuilds(parent: Command, cli: Cli): void {
  parent
    .command('ps')
    .description('List running builds, on a manager those of all managers')
    .option('--format <format>', "format output: 'table', 'table TEMPLATE', 'json' or a Go template", '')
    .option('--no-trunc', "don't truncate output")
    .option('-q, --quiet', 'only display IDs')
    .action(async (flags: ListFlags) => {
      const { Builds, Warnings } = await (await cli.api()).get<BuildListJson>('/shoal/builds')
      const rows = Builds.map(({ Images, StartedAt, Steps, Stack, ...build }) => ({
        ...build,
        Stack: printable(Stack),
        Image: printable(Images.join(',')),
        Started: ago(Date.now() - Date.parse(StartedAt)),
        Step: printable(Steps.join(', '), flags.trunc === false ? undefined : STEP_LENGTH_MAX),
      }))
      printList(cli, rows, { columns: COLUMNS, shown: Object.keys(COLUMNS), id: 'ID' }, flags)
      for (const warning of Warnings) cli.err(`WARNING: ${warning}\n`)
    })
  parent
    .command('cancel')
    .description('Cancel one or more running builds')
    .argument('<build...>')
    .action(async (ids: string[]) => {
      const api = await cli.api()
      await forEach(cli, ids, (id) => api.post(`/shoal/builds/${encodeURIComponent(id)}/cancel`))
    })
}
