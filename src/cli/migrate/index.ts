import { InvalidArgumentError } from 'commander'
import { withoutControls } from '../../common/printable.js'
import type { Api, MigrateOptions, PreparedMigration, Step } from '../../migrate/index.js'
import { type Cli, type Command, Exit, printList } from '../command.js'
import { humanSize } from '../format/units.js'
import { registerMigrateSwarm } from './swarm.js'

interface Flags {
  readonly dryRun?: boolean
  readonly format: string
  readonly from?: string
  readonly only?: MigrateOptions['only']
  readonly rename?: boolean
  readonly start?: boolean
}

const COLUMNS = { Kind: 'KIND', Name: 'NAME', Size: 'SIZE', Action: 'ACTION', Note: 'NOTE' }
const ACTIONS = { take: 'migrate', there: 'none, exists', left: 'skip' }
const SINGULAR: Readonly<Record<string, string>> = {
  images: 'image',
  volumes: 'volume',
  networks: 'network',
  containers: 'container',
}

export function registerMigrate(parent: Command, cli: Cli): void {
  parent
    .command('docker')
    .description("Migrate dockerd's images, volumes, networks and containers on this host")
    .argument('[name...]')
    .option('--dry-run', 'only show what would happen to each object')
    .option('--format <format>', "format of the plan: 'table', 'table TEMPLATE', 'json' or a Go template", '')
    .option('--from <directory>', 'data root of dockerd (default: from its daemon.json, or /var/lib/docker)')
    .option('--only <kinds>', 'only these: images, volumes, networks, containers (comma separated)', kinds)
    .option('--rename', 'migrate an object as NAME-docker if its name is in use')
    .option('--start', 'start the containers that dockerd would start, and their dependencies')
    .action((names: string[], f: Flags) => migrateDocker(cli, names, f))
  registerMigrateSwarm(parent, cli)
}

function kinds(text: string): MigrateOptions['only'] {
  const all = text.split(',').map((w) => w.trim().toLowerCase())
  for (const word of all)
    if (!Object.hasOwn(SINGULAR, word))
      throw new InvalidArgumentError(`"${word}" is not one of ${Object.keys(SINGULAR).join(', ')}`)
  return all as MigrateOptions['only']
}

async function migrateDocker(cli: Cli, names: readonly string[], f: Flags): Promise<void> {
  const { migrate, prepare, startContainers } = await import('../../migrate/index.js')
  if (process.getuid?.() !== 0)
    throw new Exit(1, "shoal migrate docker needs root to read dockerd's data root: run it with sudo")
  const api = await cli.api()
  if (!api.host.startsWith('unix://'))
    throw new Exit(
      1,
      `shoal migrate docker needs a local daemon, and ${api.host} may be remote: run it on that host, with the daemon's unix socket`,
    )
  const isDry = f.dryRun === true
  const p = await prepare(api as Api, {
    from: f.from ?? null,
    only: f.only ?? [],
    names,
    rename: f.rename === true,
    isDry,
  })
  if (isDry) {
    printList(cli, rows(p), { columns: COLUMNS, shown: Object.keys(COLUMNS), id: 'Name' }, { format: f.format })
    if (f.format === '') cli.out(`\n${summary(p)}\n`)
    return
  }
  if (p.neededBytes > p.space.freeBytes)
    throw new Exit(
      1,
      `${summary(p)}: free disk space, or select fewer objects with --only or by name; nothing was changed`,
    )
  const count = (action: Step['action']): number => p.steps.filter(({ step }) => step.action === action).length
  const failed = await migrate(api as Api, p, reporter(cli, p))
  for (const { step } of p.steps) if (step.action === 'left') cli.err(line('skipped', step.kind, step.name, step.note))
  for (const l of p.left) cli.err(line('skipped', l.kind, l.name, l.reason))
  let notStarted = 0
  if (f.start)
    for await (const { name, reason } of startContainers(api as Api, p))
      if (reason === null) cli.out(line('started', 'containers', name, null))
      else {
        notStarted++
        cli.err(line('not started', 'containers', name, reason))
      }
  const left = count('left') + p.left.filter((l) => isObject(l.kind)).length
  const done = `${count('take') - failed} migrated, ${count('there')} already present, ${left} skipped, ${failed} failed`
  cli.out(`\n${done}. ${p.root.path} is unchanged.\n`)
  if (failed + left + notStarted > 0) throw new Exit(1)
}

const isObject = (kind: string): boolean => Object.hasOwn(SINGULAR, kind)

function rows(p: PreparedMigration) {
  return [
    ...p.steps.map(({ step, bytes }) => ({
      Kind: SINGULAR[step.kind],
      Name: step.name,
      Size: bytes > 0 ? humanSize(bytes) : '',
      Action: ACTIONS[step.action],
      Note: step.note ?? '',
    })),
    ...p.left.map((l) => ({
      Kind: SINGULAR[l.kind] ?? l.kind,
      Name: l.name,
      Size: '',
      Action: 'skip',
      Note: l.reason,
    })),
  ]
}

const summary = (p: PreparedMigration): string =>
  `${humanSize(p.neededBytes)} to copy, ${humanSize(p.space.freeBytes)} free on ${p.dataRoot}`

const line = (what: string, kind: string, name: string, note: string | null): string =>
  `${what.padEnd(12)}${(SINGULAR[kind] ?? kind).padEnd(11)}${name}${note ? `: ${note}` : ''}\n`

/** Reports the migration with a line for each object. On a terminal, the current one shows its progress. */
function reporter(cli: Cli, p: PreparedMigration) {
  const isTerminal = process.stdout.isTTY === true
  const sizes = new Map(p.steps.map(({ step, bytes }) => [step, bytes]))
  const replaceLine = (write: Cli['out'], text: string): void =>
    write(`${isTerminal ? '\r\u001b[2K' : ''}${withoutControls(text)}`, 'raw')
  const show = (step: Step, bytes: number): void => {
    const total = sizes.get(step) ?? 0
    const part = bytes > 0 ? `${humanSize(bytes)}${total > 0 ? ` of ${humanSize(total)}` : ''}` : null
    if (isTerminal) replaceLine(cli.out, line('copying', step.kind, step.name, part).trimEnd())
  }
  return {
    onBegin: (step: Step): void => show(step, 0),
    onBytes: show,
    onEnd: (step: Step, reason: string | null): void =>
      reason === null
        ? replaceLine(cli.out, line('migrated', step.kind, step.name, step.note))
        : replaceLine(cli.err, line('failed', step.kind, step.name, reason)),
  }
}
