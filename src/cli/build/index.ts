import { writeFileSync } from 'node:fs'
import { stringifyJson } from '../../common/exact-json.js'
import type { Api } from '../api.js'
import { proxyVariables } from '../client-proxies.js'
import { type Cli, type Command, confirm, Exit, filterFlag, filters, pairs, size } from '../command.js'
import { ulimit } from '../container/create-options.js'
import { humanSize } from '../format/units.js'
import { showProgress } from '../progress.js'
import { registryConfigHeader } from '../registry-auth.js'
import { type BuildFlags, buildFlags, onlyBuildKit, onlyClassic } from './flags.js'
import { registerRunningBuilds } from './running.js'

/** Registers `build`. With `secretVariables`, secrets are read from these instead of the process's environment. */
export function registerBuild(parent: Command, cli: Cli, secretVariables?: NodeJS.ProcessEnv): void {
  const command = parent.command('build').description('Build an image from a Dockerfile').argument('<path>')
  buildFlags(command.takes('PATH | URL | -')).action((path: string, f: BuildFlags) =>
    build(cli, path, f, secretVariables),
  )
}

/**
 * Builds with BuildKit's protocol if the engine has it. The classic builder is used with DOCKER_BUILDKIT=0, with
 * engines that lack BuildKit, and for flags that only it knows.
 */
async function build(cli: Cli, path: string, f: BuildFlags, secretVariables?: NodeJS.ProcessEnv): Promise<void> {
  const api = await cli.api()
  const classic = onlyClassic(f)
  const isOff = /^(?:0|false|f)$/i.test(process.env.DOCKER_BUILDKIT ?? '')
  const why =
    classic.length > 0
      ? `${classic.join(', ')} ${classic.length > 1 ? 'are' : 'is'} given`
      : isOff
        ? 'DOCKER_BUILDKIT is off'
        : (await api.head('/_ping'))['builder-version'] === '2'
          ? ''
          : 'the daemon does not support BuildKit'
  if (why === '') return (await import('./build.js')).buildWithBuildKit(cli, api, path, f, secretVariables)
  const modern = onlyBuildKit(f)
  if (modern.length > 0)
    throw new Exit(1, `${modern.join(', ')}: not supported by the classic builder, which is used because ${why}`)
  return buildClassic(cli, api, path, f)
}

async function buildClassic(cli: Cli, api: Api, path: string, f: BuildFlags): Promise<void> {
  const { openContext } = await import('./build-context.js')
  const context = await openContext(path, {
    file: f.file ?? '',
    compress: f.compress ?? false,
    stdin: process.stdin,
    excludes: f.exclude ?? [],
  })
  context.body?.on('end', () => {
    if (!f.quiet) cli.out(`Sending build context to Shoal daemon  ${humanSize(context.count.bytes, 4)}\n`)
  })
  const stream = await api.stream('POST', '/build', {
    query: query(f, context.remote, context.dockerfile, api.host),
    headers: { ...registryConfigHeader(), 'Content-Type': 'application/x-tar' },
    ...(context.body ? { stream: context.body } : {}),
  })
  let id = ''
  const buffered: string[] = []
  // With -q only the id is printed, or all output if the build fails.
  const out = f.quiet ? { ...cli, out: (text: string) => void buffered.push(text) } : cli
  try {
    await showProgress(out, stream, {
      quiet: false,
      onAux: (aux) => {
        id = (aux as { ID?: string }).ID ?? id
      },
    })
  } catch (caught) {
    if (f.quiet) cli.err(buffered.join(''), 'raw')
    throw caught
  }
  if (f.quiet) {
    id = buffered.join('').trim()
    cli.out(`${id}\n`)
  }
  if (!f.iidfile) return
  if (id === '') throw new Exit(1, 'server did not provide an image ID. Cannot write it to a file')
  writeFileSync(f.iidfile, id, { mode: 0o666 })
}

function query(f: BuildFlags, remote: string, dockerfile: string, engine: string) {
  const args = buildArgs(f.buildArg)
  return {
    version: '1',
    remote,
    dockerfile,
    t: f.tag,
    q: f.quiet,
    nocache: !f.cache,
    rm: f.rm ? '1' : '0',
    forcerm: f.forceRm,
    pull: f.pull,
    squash: f.squash,
    platform: f.platform,
    target: f.target,
    networkmode: f.network,
    extrahosts: f.addHost,
    securityopt: f.securityOpt,
    isolation: f.isolation,
    memory: f.memory,
    memswap: f.memorySwap,
    cpushares: f.cpuShares,
    cpuperiod: f.cpuPeriod,
    cpuquota: f.cpuQuota,
    cpusetcpus: f.cpusetCpus,
    cpusetmems: f.cpusetMems,
    cgroupparent: f.cgroupParent,
    shmsize: f.shmSize,
    ulimits: stringifyJson((f.ulimit ?? []).map(ulimit)),
    buildargs: JSON.stringify({ ...args, ...proxyVariables(engine, Object.keys(args)) }),
    labels: JSON.stringify(pairs(f.label)),
    cachefrom: JSON.stringify(f.cacheFrom ?? []),
  }
}

/** Build arguments. NAME alone gets the caller's value, or null if there is none. */
const buildArgs = (all: readonly string[] = []): Record<string, string | null> =>
  Object.fromEntries(
    all.map((a) => {
      const at = a.indexOf('=')
      return at < 0 ? [a, process.env[a] ?? null] : [a.slice(0, at), a.slice(at + 1)]
    }),
  )

export function registerBuilder(parent: Command, cli: Cli): void {
  registerBuild(parent, cli)
  pruneCommand(parent, cli)
  registerRunningBuilds(parent, cli)
}

interface PruneFlags {
  readonly all?: boolean
  readonly filter?: string[]
  readonly force?: boolean
  readonly keepStorage?: number
  readonly reservedSpace?: number
  readonly maxUsedSpace?: number
  readonly minFreeSpace?: number
}

/** Registers `prune`, which removes build cache. */
export const pruneCommand = (parent: Command, cli: Cli): Command =>
  parent
    .command('prune')
    .description('Remove build cache')
    .option('-a, --all', 'remove all unused build cache, not just dangling ones')
    .option('--filter <filter>', 'provide filter values (e.g. "until=24h")', filterFlag)
    .option('-f, --force', 'do not prompt for confirmation')
    .option('--keep-storage <bytes>', 'amount of disk space to keep for cache', size)
    .option('--max-used-space <bytes>', 'maximum amount of disk space allowed to keep for cache', size)
    .option('--min-free-space <bytes>', 'target amount of free disk space after pruning', size)
    .option('--reserved-space <bytes>', 'amount of disk space always allowed to keep for cache', size)
    .action(async (f: PruneFlags) => {
      await confirm(
        cli,
        f.force,
        f.all ? 'WARNING! This will remove all build cache.' : 'WARNING! This will remove all dangling build cache.',
      )
      const reserved = f.keepStorage ?? f.reservedSpace ?? 0
      // The other two limits amount to one size, which every daemon understands.
      const limits = f.minFreeSpace
        ? { 'reserved-space': reserved, 'max-used-space': f.maxUsedSpace, 'min-free-space': f.minFreeSpace }
        : { 'keep-storage': Math.max(reserved, f.maxUsedSpace ?? 0) || undefined }
      const done = await (await cli.api()).post<{ CachesDeleted: string[] | null; SpaceReclaimed: number }>(
        '/build/prune',
        { query: { all: f.all ?? false, filters: filters(f.filter), ...limits } },
      )
      if (done.CachesDeleted?.length) cli.out(`Deleted build cache objects:\n${done.CachesDeleted.join('\n')}\n\n`)
      cli.out(`Total reclaimed space: ${humanSize(done.SpaceReclaimed)}\n`)
    })
