import { QUOTA_RESOURCES, type QuotaJson } from '../../common/rules/quota.js'
import { parseSize } from '../../common/size.js'
import { type Cli, type Command, collect, Exit, type ListFlags, printList } from '../command.js'
import { stackPath } from './history.js'

type SetFlags = Partial<Record<'replicas' | 'memory' | 'cpus' | 'volumeSize' | 'scope', string>> & {
  readonly constraint?: readonly string[]
}

const COLUMNS = {
  Stack: 'STACK',
  Quota: 'QUOTA',
  Replicas: 'REPLICAS',
  Memory: 'MEMORY',
  CPUs: 'CPUS',
  VolumeSize: 'VOLUME SIZE',
  Nodes: 'NODES',
}

/** `stack quota set`, `ls` and `rm`. `named` checks a stack's name. */
export function registerQuota(parent: Command, cli: Cli, named: (stack: string) => string): void {
  const quota = parent.command('quota').description('Manage the quotas of stacks')
  const pathOf = (stack: string): string => `${stackPath(named(stack))}/quota`
  quota
    .command('set')
    .description("Set limits for a stack, or for a pattern such as 'pr-*'")
    .argument('<stack>')
    .option('--replicas <count>', 'replicas of all services together, or "none"')
    .option('--memory <bytes>', 'sum of the memory limits of all replicas, or "none"')
    .option('--cpus <decimal>', 'sum of the CPU limits of all replicas, or "none"')
    .option('--volume-size <bytes>', 'sum of the sizes of all volumes, or "none"')
    .option('--constraint <constraint>', 'nodes that the tasks may use, such as node.role==worker, or "none"', collect)
    .option('--scope <scope>', 'whether the limits of a pattern are for "each" stack (the default), or "shared" by all')
    .action(async (stack: string, f: SetFlags) => {
      const body = bodyOf(f)
      const { Warnings } = await (await cli.api()).post<{ Warnings: string[] }>(pathOf(stack), { body })
      for (const warning of Warnings) cli.err(`WARNING: ${warning}\n`)
      cli.out(`${stack}\n`)
    })
  quota
    .command('ls')
    .alias('list')
    .description('List quotas with their usage')
    .argument('[stack]')
    .option('--format <format>', "format output: 'table', 'table TEMPLATE', 'json' or a Go template", '')
    .action(async (stack: string | undefined, f: ListFlags) => {
      const quotas = await (await cli.api()).get<QuotaJson[]>('/shoal/quotas', { stack })
      printList(cli, quotas.map(rowOf), { columns: COLUMNS, shown: Object.keys(COLUMNS), id: 'Stack' }, f)
    })
  quota
    .command('rm')
    .alias('remove')
    .description('Remove the quota of a stack or a pattern')
    .argument('<stack>')
    .action(async (stack: string) => {
      await (await cli.api()).delete(pathOf(stack))
      cli.out(`${stack}\n`)
    })
}

function bodyOf(f: SetFlags): object {
  if (f.scope !== undefined && !['each', 'shared'].includes(f.scope))
    throw new Exit(1, `invalid --scope "${f.scope}": use each or shared`)
  const body = {
    Replicas: limitOf('replicas', f.replicas, 'a whole number', (text) => (/^\d+$/.test(text) ? Number(text) : null)),
    MemoryBytes: limitOf('memory', f.memory, 'a size such as 8G', parseSize),
    NanoCPUs: limitOf('cpus', f.cpus, 'a number such as 2.5', (text) =>
      /^\d*\.?\d+$/.test(text) ? Math.round(Number(text) * 1e9) : null,
    ),
    VolumeBytes: limitOf('volume-size', f.volumeSize, 'a size such as 100G', parseSize),
    Constraints: f.constraint && isNone(f.constraint.join()) ? [] : f.constraint,
    Shared: f.scope && f.scope === 'shared',
  }
  if (Object.values(body).every((value) => value === undefined))
    throw new Exit(1, 'give at least one of --replicas, --memory, --cpus, --volume-size, --constraint')
  return body
}

const isNone = (text: string): boolean => text.trim().toLowerCase() === 'none'

/** -1 removes the limit. */
function limitOf(
  flag: string,
  text: string | undefined,
  expected: string,
  parse: (text: string) => number | null,
): number | undefined {
  if (text === undefined) return undefined
  const value = isNone(text) ? -1 : parse(text.trim())
  if (value !== null && value > Number.MAX_SAFE_INTEGER)
    throw new Exit(1, `--${flag} "${text}" is too large: give a lower limit, or none`)
  if (value === null || !Number.isSafeInteger(value))
    throw new Exit(1, `invalid --${flag} "${text}": give ${expected}, or none`)
  return value
}

function rowOf({ Name, Stack, Shared, Constraints, Limits, Usage }: QuotaJson): Record<keyof typeof COLUMNS, string> {
  const [Replicas = '', Memory = '', CPUs = '', VolumeSize = ''] = QUOTA_RESOURCES.map(
    ({ field, format }) => `${format(Usage[field])} / ${Limits[field] === undefined ? '-' : format(Limits[field])}`,
  )
  return {
    Stack,
    Quota: Shared ? `${Name} (shared)` : Name,
    Replicas,
    Memory,
    CPUs,
    VolumeSize,
    Nodes: Constraints.join(', ') || 'all',
  }
}
