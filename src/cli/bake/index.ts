import type { Definition } from '../../bake/definition.js'
import { readFiles } from '../../bake/files.js'
import { select } from '../../bake/select.js'
import { printableTarget } from '../../bake/target.js'
import { type Cli, type Command, collect, Exit } from '../command.js'
import { align } from '../format/table.js'

/** The flags of `bake`. */
export interface BakeFlags {
  readonly allow?: string[]
  readonly cache: boolean
  readonly call?: string
  readonly check?: boolean
  readonly file?: string[]
  readonly list?: string
  readonly load?: boolean
  readonly metadataFile?: string
  readonly print?: boolean
  readonly progress?: string
  readonly provenance?: string
  readonly pull?: boolean
  readonly push?: boolean
  readonly sbom?: string
  readonly set?: string[]
  readonly var?: string[]
}

/** Architectures for which Node and images have different names. */
const ARCHITECTURES: Readonly<Record<string, string>> = { x64: 'amd64', ia32: '386', arm: 'arm/v7' }

/** `bake` builds what a file describes, like `docker buildx bake`. */
export function registerBake(parent: Command, cli: Cli): void {
  parent
    .command('bake')
    .alias('f')
    .description('Build from a file')
    .argument('[target...]')
    .option('--allow <entitlement>', 'allow build to access specified resources', collect)
    .option('--builder <builder>', 'ignored: the daemon has one builder (for docker buildx compatibility)')
    .option('--call <method>', 'set method for evaluating build (check, outline, targets)')
    .option('--check', 'shorthand for --call=check')
    .option('-f, --file <file>', 'build definition file', collect)
    .option('--list <kind>', 'list targets or variables (type=targets,format=json)')
    .option('--load', 'shorthand for --set=*.output=type=docker')
    .option('--metadata-file <file>', 'write build result metadata to a file')
    .option('--no-cache', 'do not use cache when building the image')
    .option('--print', 'print the options without building')
    .option('--progress <type>', 'set type of progress output (auto, plain, tty, json, quiet)')
    .option('--provenance <value>', 'shorthand for --set=*.attest=type=provenance')
    .option('--pull', 'always attempt to pull all referenced images')
    .option('--push', 'shorthand for --set=*.output=type=registry')
    .option('--sbom <value>', 'shorthand for --set=*.attest=type=sbom')
    .option('--set <override>', 'override target value (e.g. "targetpattern.key=value")', collect)
    .option('--var <variable>', 'set a variable value (e.g. "name=value")', collect)
    .action((targets: string[], f: BakeFlags) => bake(cli, targets, f))
}

async function bake(cli: Cli, names: readonly string[], f: BakeFlags): Promise<void> {
  const definition = readFiles({
    files: f.file ?? [],
    variables: f.var ?? [],
    environment: process.env,
    platform: `linux/${ARCHITECTURES[process.arch] ?? process.arch}`,
    warn: (text) => cli.err(`WARNING: ${text}\n`),
  })
  if (f.list) return cli.out(listed(definition, f.list))
  const { targets, wanted } = select(definition, names.length > 0 ? names : ['default'], f.set ?? [])
  if (f.print) {
    const named = names.length > 0 ? names : (definition.groups.get('default')?.targets ?? ['default'])
    const groups = [...definition.groups].filter(([name]) => name !== 'default' && named.includes(name))
    const group = { ...Object.fromEntries(groups), default: { targets: [...named].sort() } }
    const target = Object.fromEntries([...targets].sort().map(([name, t]) => [name, printableTarget(t)]))
    return cli.out(`${JSON.stringify({ group, target }, null, 2)}\n`)
  }
  const { buildTargets } = await import('./build.js')
  await buildTargets(cli, targets, wanted, f)
}

/** The output of `--list=targets` or `--list=type=variables,format=json`. */
function listed({ targets, groups, variables }: Definition, text: string): string {
  const [, type = ''] = /(?:^|type=)(targets|variables)(?:,|$)/.exec(text) ?? []
  if (!type)
    throw new Exit(1, `invalid --list ${text}: use targets or variables, and type=targets,format=json for JSON output`)
  const isJson = text.includes('format=json')
  if (type === 'variables') {
    const all = variables.shown()
    if (isJson) return `${JSON.stringify(all)}\n`
    return align([
      'VARIABLE\tTYPE\tVALUE\tDESCRIPTION',
      ...all.map((v) => [v.name, v.type, v.value, v.description].join('\t')),
    ])
  }
  const all = [
    ...[...groups].map(([name, g]) => ({ name, description: g.description ?? '', group: true })),
    ...[...targets]
      .filter(([name]) => !groups.has(name))
      .map(([name, t]) => ({ name, description: t.description ?? '' })),
  ].filter(({ name }) => !name.startsWith('_'))
  all.sort((a, b) => Number(b.name === 'default') - Number(a.name === 'default') || (a.name < b.name ? -1 : 1))
  if (isJson) return `${JSON.stringify(all)}\n`
  return align([
    'TARGET\tDESCRIPTION',
    ...all.map((t) => {
      const members = groups.get(t.name)?.targets.join(', ')
      return `${t.name}\t${t.description || (members ? members : '')}`
    }),
  ])
}
