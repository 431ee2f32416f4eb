import { parseDuration } from '../../common/duration.js'
import { type Cli, type Command, collect, Exit, forEach, type ListFlags, printList } from '../command.js'

const PATH = '/shoal/silences'
const COLUMNS = { ID: 'ID', Covers: 'COVERS', Expires: 'EXPIRES', Comment: 'COMMENT' }

interface Silence {
  readonly ID: string
  readonly Expires: string
  readonly Nodes: readonly string[]
  readonly Services: readonly string[]
  readonly Stacks: readonly string[]
  readonly Kinds: readonly string[]
  readonly Comment: string
}

interface SilenceFlags {
  readonly duration: string
  readonly node?: string[]
  readonly service?: string[]
  readonly stack?: string[]
  readonly kind?: string[]
  readonly comment?: string
}

export function registerSilences(parent: Command, cli: Cli): void {
  parent
    .command('silence')
    .description('Send no new alerts for some time: about nodes, services and stacks, or else about the whole cluster')
    .option('--comment <text>', 'reason for the silence')
    .option('-d, --duration <duration>', 'time until it expires, such as 30m, 2h or 3d', '1h')
    .option('--kind <kind>', 'only problems of this kind, such as backup_failed', collect)
    .option('--node <node>', 'problems of this node, and those that its failure causes', collect)
    .option('--service <service>', 'problems of this service, and errors of its domains', collect)
    .option('--stack <stack>', 'the same for all services of this stack', collect)
    .action(async (f: SilenceFlags) => {
      const nanos = parseDuration(f.duration)
      if (nanos === null)
        throw new Exit(1, `invalid --duration ${JSON.stringify(f.duration)}: give one such as 30m, 2h or 3d`)
      const body = {
        Seconds: Math.ceil(nanos / 1e9),
        Nodes: f.node,
        Services: f.service,
        Stacks: f.stack,
        Kinds: f.kind,
        Comment: f.comment,
      }
      const { ID } = await (await cli.api()).post<Silence>(PATH, { body })
      cli.out(`${ID}\n`)
    })
  parent
    .command('silences')
    .description('List the silences that have not expired')
    .option('--format <format>', "format output: 'table', 'table TEMPLATE', 'json' or a Go template", '')
    .option('-q, --quiet', 'only display IDs')
    .action(async (f: ListFlags) => {
      const silences = await (await cli.api()).get<Silence[]>(PATH)
      const rows = silences.map((s) => ({ ID: s.ID, Covers: coverage(s), Expires: s.Expires, Comment: s.Comment }))
      printList(cli, rows, { columns: COLUMNS, shown: Object.keys(COLUMNS), id: 'ID' }, f)
    })
  parent
    .command('unsilence')
    .description('End one or more silences now')
    .argument('<id...>')
    .action(async (ids: string[]) => {
      const api = await cli.api()
      await forEach(cli, ids, (id) => api.delete(`${PATH}/${encodeURIComponent(id)}`))
    })
}

function coverage({ Nodes, Services, Stacks, Kinds }: Silence): string {
  const subjects = Object.entries({ node: Nodes, service: Services, stack: Stacks }).flatMap(([type, names]) =>
    names.map((name) => `${type} ${name}`),
  )
  return `${subjects.join(', ') || 'cluster'}${Kinds.length > 0 ? ` (${Kinds.join(', ')})` : ''}`
}
