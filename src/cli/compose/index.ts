import { type Cli, type Command, collect, Exit } from '../command.js'
import { Context, INVALID_FLAG, type ProjectFlags } from './context.js'
import { refuseForStack } from './deployed.js'
import { useStoredEnvForVerb } from './stored-env.js'

type RegisterSubcommands = (parent: Command, context: Context) => void

/** The subcommands of each module. Only the called one's module is loaded, for a quick start. */
const SUBCOMMAND_MODULES: readonly (readonly [verbs: readonly string[], load: () => Promise<RegisterSubcommands>])[] = [
  [['up'], async () => (await import('./up.js')).registerUp],
  [['create', 'scale'], async () => (await import('./create.js')).registerCreate],
  [['down'], async () => (await import('./down.js')).registerDown],
  [['ps', 'ls', 'images', 'port', 'top'], async () => (await import('./lists.js')).registerLists],
  [['logs', 'events'], async () => (await import('./logs.js')).registerLogs],
  [
    ['stop', 'start', 'restart', 'kill', 'pause', 'unpause', 'rm', 'wait'],
    async () => (await import('./lifecycle.js')).registerLifecycle,
  ],
  [['run'], async () => (await import('./run.js')).registerRun],
  [['exec', 'attach', 'cp', 'stats'], async () => (await import('./session.js')).registerSession],
  [['pull', 'push', 'build'], async () => (await import('./transfer.js')).registerTransfer],
  [['config', 'convert', 'version'], async () => (await import('./config.js')).registerConfig],
  [['watch'], async () => (await import('./watch.js')).registerWatch],
]

const projectFlags = (c: Command): Command =>
  c
    .option('-f, --file <file>', 'Compose configuration files', collect)
    .option('-p, --project-name <name>', 'project name')
    .option(
      '--project-directory <dir>',
      'specify an alternate working directory (default: the path of the first Compose file)',
    )
    .option('--env-file <file>', 'specify an alternate environment file', collect)
    .option('--profile <name>', 'specify a profile to enable', collect)
    .option('--compatibility', 'name containers and images as docker-compose 1 did: project_web_1')
    .option('--dry-run', 'show the planned changes without applying them')
    .option(
      '--progress <type>',
      'set type of progress output (auto, tty, plain, quiet)',
      process.env.COMPOSE_PROGRESS || 'auto',
    )
    .option(
      '--ansi <when>',
      'control when to print ANSI control characters ("never"|"always"|"auto")',
      process.env.COMPOSE_ANSI || 'auto',
    )
    .option('--parallel <number>', 'maximum number of concurrent pulls, pushes, creations and starts, -1 for unlimited')

/** Finds the verb among the words after `compose`; null if there is none. */
function verbOf(words: readonly string[]): string | null {
  for (let i = 0; i < words.length; i++) {
    const word = words[i]!
    if (!word.startsWith('-')) return word
    const isWhole = word.includes('=') || word === '--dry-run' || word === '--compatibility' || /^-[fp]./.test(word)
    if (!isWhole) i++
  }
  return null
}

/**
 * Makes the function that registers the verbs of `compose`. `words` are those that follow `compose`. If they have no
 * known verb, all verbs are registered, for the help and for error messages.
 */
export async function composeCommand(words: readonly string[] = []): Promise<(parent: Command, cli: Cli) => void> {
  const verb = verbOf(words)
  const own = SUBCOMMAND_MODULES.filter(([verbs]) => verb !== null && verbs.includes(verb))
  const parts = await Promise.all((own.length > 0 ? own : SUBCOMMAND_MODULES).map(([, load]) => load()))
  return (parent, cli) => {
    parent.flagStatus = INVALID_FLAG
    projectFlags(parent)
    const context = new Context(cli, () => parent.opts() as ProjectFlags)
    for (const register of parts) register(parent, context)
    for (const command of parent.commands)
      if (!WITHOUT_DAEMON.includes(command.name()))
        command.hook('preAction', async () => {
          await context.keepResolvedDirectory()
          await useStoredEnvForVerb(context, command.name())
        })
    for (const command of parent.commands)
      if (NO_DRY_RUN.includes(command.name()))
        command.hook('preAction', () => {
          if (parent.opts().dryRun)
            throw new Exit(
              1,
              `${command.name()} does not support --dry-run: it is available for up, create, scale and down`,
            )
        })
    for (const command of parent.commands) command.hook('preAction', () => refuseForStack(context, command.name()))
  }
}

/** Subcommands that do not look for the project on the daemon. */
const WITHOUT_DAEMON = ['config', 'convert', 'ls', 'version']

/** Subcommands that make changes without a plan, and so reject --dry-run. */
const NO_DRY_RUN = [
  'attach',
  'build',
  'cp',
  'exec',
  'kill',
  'pause',
  'pull',
  'push',
  'restart',
  'rm',
  'run',
  'start',
  'stop',
  'unpause',
  'wait',
  'watch',
]
