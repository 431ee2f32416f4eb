import { type Cli, type Command, Exit, jsonObjects, printList } from './command.js'
import { USAGE_COLUMNS } from './container/stats.js'
import { binarySize, humanSize } from './format/units.js'

interface TaskLoad {
  readonly TaskID: string
  readonly Name: string
  readonly CPUPercent: number
  readonly MemoryUsage: number
  readonly MemoryLimit: number
  readonly NetworkReceived: number
  readonly NetworkSent: number
  readonly BlockRead: number
  readonly BlockWritten: number
  readonly PIDs: number
}

/** One node's usage, as the API reports it. */
export interface NodeSample {
  readonly NodeID: string
  readonly Hostname: string
  /** Why there is no sample. The other fields are missing then. */
  readonly Error?: string
  readonly Node?: {
    readonly CPUs: number
    readonly CPUPercent: number
    readonly MemoryUsage: number
    readonly MemoryTotal: number
  }
  readonly Tasks?: readonly TaskLoad[]
}

interface Flags {
  readonly format: string
  readonly stream: boolean
}

type Row = Record<string, string>

const NODE_COLUMNS = {
  ID: 'ID',
  Hostname: 'HOSTNAME',
  Tasks: 'TASKS',
  CPUPerc: 'CPU %',
  CPUs: 'CPUS',
  MemUsage: 'MEM USAGE / TOTAL',
  MemPerc: 'MEM %',
  Error: 'ERROR',
}
const TASK_COLUMNS = { ID: 'ID', Name: 'NAME', Node: 'NODE', ...USAGE_COLUMNS }

const percent = (part: number, whole: number): string => `${(whole > 0 ? (part / whole) * 100 : 0).toFixed(2)}%`

/** The row of a node in the table. "--" stands for values that the node did not report. */
export const nodeRow = ({ NodeID, Hostname, Error: error, Node, Tasks }: NodeSample): Row => ({
  ID: NodeID,
  Hostname,
  Tasks: Tasks ? String(Tasks.length) : '--',
  CPUPerc: Node ? `${Node.CPUPercent.toFixed(2)}%` : '--',
  CPUs: Node ? String(Node.CPUs) : '--',
  MemUsage: Node ? `${binarySize(Node.MemoryUsage)} / ${binarySize(Node.MemoryTotal)}` : '--',
  MemPerc: Node ? percent(Node.MemoryUsage, Node.MemoryTotal) : '--',
  Error: error ?? '',
})

/** Names tasks "web.2" or "agent.HOSTNAME", as `shoal exec` takes them, and not by the container's long name. */
export const taskRows = ({ NodeID, Hostname, Tasks = [] }: NodeSample): Row[] =>
  Tasks.map((t) => ({
    ID: t.TaskID.slice(0, 12),
    Name: t.Name.replace(/\.[^.]*$/, '').replace(`.${NodeID}`, `.${Hostname}`),
    Node: Hostname,
    CPUPerc: `${t.CPUPercent.toFixed(2)}%`,
    MemUsage: `${binarySize(t.MemoryUsage)} / ${binarySize(t.MemoryLimit)}`,
    MemPerc: percent(t.MemoryUsage, t.MemoryLimit),
    NetIO: `${humanSize(t.NetworkReceived, 3)} / ${humanSize(t.NetworkSent, 3)}`,
    BlockIO: `${humanSize(t.BlockRead, 3)} / ${humanSize(t.BlockWritten, 3)}`,
    PIDs: String(t.PIDs),
  }))

const statsCommand = (parent: Command, text: string, argument: string): Command =>
  parent
    .command('stats')
    .description(text)
    .argument(argument)
    .option('--format <format>', "format output: 'table', 'table TEMPLATE', 'json' or a Go template", '')
    .option('--no-stream', 'disable streaming stats and only pull the first result')

export function registerNodeStats(parent: Command, cli: Cli): void {
  statsCommand(parent, 'Display a live stream of node resource usage statistics', '[node...]').action(
    (node: string[], f: Flags) =>
      watch(cli, { node }, f, (samples) => {
        const rows = samples.map(nodeRow)
        const shown = Object.keys(NODE_COLUMNS).filter((c) => c !== 'Error' || rows.some((r) => r.Error !== ''))
        printList(cli, rows, { columns: NODE_COLUMNS, shown, id: 'ID' }, { format: f.format })
      }),
  )
}

export function registerServiceStats(parent: Command, cli: Cli): void {
  statsCommand(
    parent,
    'Display a live stream of task resource usage statistics, for one service or all',
    '[service]',
  ).action((service: string | undefined, f: Flags) =>
    watch(cli, { service }, f, (samples) => {
      const rows = samples.flatMap(taskRows).sort((a, b) => a.Name!.localeCompare(b.Name!, 'en', { numeric: true }))
      printList(cli, rows, { columns: TASK_COLUMNS, shown: Object.keys(TASK_COLUMNS), id: 'ID' }, { format: f.format })
    }),
  )
}

/** Shows the last sample of each node, redrawn at most twice a second. */
async function watch(
  cli: Cli,
  query: { readonly node?: string[]; readonly service?: string | undefined },
  f: Flags,
  draw: (samples: readonly NodeSample[]) => void,
): Promise<void> {
  const stream = await (await cli.api()).stream('GET', '/shoal/stats', {
    query: { ...query, stream: String(f.stream) },
  })
  const last = new Map<string, NodeSample>()
  const sorted = (): NodeSample[] => [...last.values()].sort((a, b) => a.Hostname.localeCompare(b.Hostname))
  const isTable = f.format === '' || f.format.startsWith('table')
  let drawn = 0
  for await (const line of jsonObjects(stream)) {
    const sample = line as unknown as NodeSample
    last.set(sample.NodeID, sample)
    if (!f.stream || performance.now() - drawn < 500) continue
    drawn = performance.now()
    if (isTable) cli.out('\u001b[H\u001b[J', 'raw')
    draw(sorted())
  }
  if (f.stream) return
  draw(sorted())
  const silent = sorted().filter((s) => s.Error !== undefined)
  if (silent.length > 0) throw new Exit(1, silent.map((s) => `${s.Hostname}: ${s.Error}`).join('\n'))
}
