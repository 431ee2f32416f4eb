import { Control, type WorkerRecord } from '#proto/buildkit'
import { registerBake } from '../bake/index.js'
import { BuildKitClient } from '../build/buildkit-client.js'
import { registerDiskUsage } from '../build/disk-usage.js'
import { pruneCommand, registerBuild } from '../build/index.js'
import { type Cli, type Command, Exit } from '../command.js'
import { align } from '../format/table.js'
import { compile } from '../format/template.js'
import { CLIENT_VERSION } from '../version.js'
import { registerImageTools } from './imagetools.js'

/** The engine's own builder. Scripts create others and name them; every name means this one. */
const BUILDER = 'default'
const never = new AbortController().signal

const platformText = (w: WorkerRecord): string =>
  w.platforms.map((p) => [p.os, p.architecture, p.variant].filter(Boolean).join('/')).join(', ')

async function worker(cli: Cli): Promise<WorkerRecord> {
  using engine = await BuildKitClient.open((await cli.api()).target)
  const { records } = await engine.connection.ask(Control.ListWorkers, {}, never)
  if (!records[0]) throw new Exit(1, 'the daemon has no builder')
  return records[0]
}

/** The commands of `docker buildx` that scripts use. */
export function registerBuildx(parent: Command, cli: Cli): void {
  registerBuild(parent, cli)
  registerBake(parent, cli)
  registerDiskUsage(parent, cli)
  registerImageTools(parent, cli)
  pruneCommand(parent, cli).option('--builder <builder>', 'ignored: the daemon has one builder')
  parent
    .command('version')
    .description('Show buildx version information')
    .action(() => cli.out(`shoal/buildx v${CLIENT_VERSION}\n`))
  parent
    .command('ls')
    .description('List builder instances')
    .option('--format <format>', "'table', 'json' or a Go template", 'table')
    .option('--no-trunc', "don't truncate output")
    .action(async (f: { format: string }) => {
      const w = await worker(cli)
      const version = w.version?.version ?? ''
      const node = {
        Name: BUILDER,
        Endpoint: BUILDER,
        Status: 'running',
        Version: version,
        Platforms: platformText(w).split(', '),
      }
      const builder = { Name: BUILDER, Driver: 'docker', Current: true, Nodes: [node] }
      if (f.format === 'json') return cli.out(`${JSON.stringify(builder)}\n`)
      if (f.format !== 'table') return cli.out(`${compile(f.format, { strict: true })(builder)}\n`)
      cli.out(
        align([
          'NAME/NODE\tDRIVER/ENDPOINT\tSTATUS\tBUILDKIT\tPLATFORMS',
          `${BUILDER}*\tdocker\t\t\t`,
          ` \\_ ${BUILDER}\t \\_ ${BUILDER}\trunning\t${version}\t${platformText(w)}`,
        ]),
      )
    })
  parent
    .command('inspect')
    .description('Inspect current builder instance')
    .argument('[name]')
    .option('--bootstrap', 'ignored: the builder runs in the daemon')
    .option('--builder <builder>', 'ignored: the daemon has one builder')
    .action(async (name: string = BUILDER) => {
      const w = await worker(cli)
      const labels = Object.entries(w.labels).map(([key, value]) => ` ${key}:\t${value}`)
      cli.out(align([`Name:\t${name}`, 'Driver:\tdocker'], { least: 0, apart: 1 }))
      cli.out('\nNodes:\n')
      const rows = [`Name:\t${name}`, `Endpoint:\t${BUILDER}`, 'Status:\trunning']
      cli.out(
        align([...rows, `BuildKit version:\t${w.version?.version ?? ''}`, `Platforms:\t${platformText(w)}`], {
          least: 0,
          apart: 1,
        }),
      )
      if (labels.length > 0) cli.out(`Labels:\n${align(labels, { least: 0, apart: 1 })}`)
    })
  parent
    .command('create')
    .description("Create an alias for the daemon's builder")
    .argument('[endpoint]')
    .option('--name <name>', 'builder instance name', BUILDER)
    .option('--use', 'set the current builder instance')
    .option('--bootstrap', 'ignored: the builder runs in the daemon')
    .option('--driver <driver>', "docker or docker-container: both select the daemon's builder")
    .option('--driver-opt <options>', 'ignored')
    .option('--buildkitd-flags <flags>', 'ignored: there is no buildkitd')
    .option('--buildkitd-config <file>', 'ignored: configure the builder in daemon.json')
    .option('--config <file>', 'ignored: configure the builder in daemon.json')
    .option('--append', 'ignored: the daemon is the only node')
    .option('--node <node>', 'ignored')
    .option('--platform <platforms>', 'ignored: the daemon detects its platforms')
    .action(async (endpoint: string | undefined, f: { name: string; driver?: string; [flag: string]: unknown }) => {
      if (f.driver && !['docker', 'docker-container'].includes(f.driver))
        throw new Exit(1, `--driver ${f.driver} is not supported: the daemon has its own builder, omit the flag`)
      const ignored = Object.keys(f)
        .filter((key) => f[key] && !['name', 'use', 'bootstrap', 'driver'].includes(key))
        .map((key) => `--${key.replace(/[A-Z]/g, '-$&').toLowerCase()}`)
      for (const what of endpoint ? [`the endpoint ${endpoint}`, ...ignored] : ignored)
        cli.err(`WARNING: ${what} has no effect: builds use the daemon's builder, which daemon.json configures\n`)
      await worker(cli)
      cli.out(`${f.name}\n`)
    })
  parent
    .command('use')
    .description("Set the current builder (every name is an alias for the daemon's builder)")
    .argument('<name>')
    .option('--default', 'ignored')
    .option('--global', 'ignored')
    .action(async () => void (await worker(cli)))
  parent
    .command('stop')
    .description('Stop a builder (no effect: the builder runs in the daemon)')
    .argument('[name]')
    .action(async () => void (await worker(cli)))
  parent
    .command('rm')
    .description("Remove a builder alias (the daemon's builder is not removed)")
    .argument('[name]')
    .option('-f, --force', 'do not prompt for confirmation')
    .option('--all-inactive', 'ignored')
    .option('--keep-state', 'ignored')
    .action((name: string = BUILDER) => cli.out(`${name} removed\n`))
}
