import { setConnectAttemptTimeout } from '../common/connect-timeout.js'
import { firstError } from '../common/errors.js'
import { runToEnd } from '../common/program.js'
import { redactSecrets } from '../common/redact.js'
import { nearest } from '../common/suggest.js'
import type { Api } from './api.js'
import { type Cli, Exit } from './command.js'
import { NOUNS, WORDS } from './commands.js'
import { COMMON_COMMANDS, examplesText } from './common-commands.js'
import { applyConfigDefaults } from './config-defaults.js'
import { Command, checkArguments, helpText, readFlags, UsageError } from './flags.js'
import { globalFlags } from './global-flags.js'
import type { HostFlags } from './host.js'
import { writerFor } from './output.js'
import { CLIENT_VERSION, IS_CLI_ONLY } from './version.js'

function usage(program: Command): string {
  const rows = (of: Readonly<Record<string, { text: string; hidden?: boolean }>>): string =>
    Object.entries(of)
      .filter(([, e]) => !e.hidden)
      .map(([name, e]) => `  ${name.padEnd(12)}${e.text}\n`)
      .join('')
  const common = COMMON_COMMANDS.filter(({ name }) => !(IS_CLI_ONLY && NOUNS[name]?.needsHost))
    .map(({ name, summary }) => `  ${name.padEnd(16)}${summary}\n`)
    .join('')
  const options = helpText(program).split('\nOptions:\n')[1] ?? ''
  return `Usage:  shoal [OPTIONS] COMMAND\n\nContainers on this host, and on a swarm of hosts\n\nCommon Commands:\n${common}\nCommands:\n${rows(WORDS)}\nManagement Commands:\n${rows(NOUNS)}\nGlobal Options:\n${options}\nRun 'shoal COMMAND --help' for more information on a command.\n`
}

/** A paragraph that names the command which was probably meant; "" if none is similar. */
function suggestion(path: string, word: string, known: readonly string[]): string {
  // Two edits turn almost any word of three letters into a command.
  const match =
    (word.length > 3 && nearest(word, known)) || (word.length >= 3 && known.find((name) => name.startsWith(word)))
  return match ? `Did you mean '${path} ${match}'?\n\n` : ''
}

const FIRST_WORDS = Object.entries({ ...NOUNS, ...WORDS }).flatMap(([name, e]) => (e.hidden ? [] : name))

/** Goes from the program to the verb that was asked for. Reads the flags on the way and loads the verb's module. */
async function main(argv: readonly string[], cli: Cli & { flags: HostFlags }): Promise<void> {
  const program = globalFlags(new Command('shoal').enablePositionalOptions().exitOverride())
  // Flags after the first word belong to a command below and are left for it.
  program.interspersed = false
  program.takes('COMMAND [ARG...]')
  const top = readFlags(program, argv)
  cli.flags = program.opts()
  if (program.opts().config) process.env.DOCKER_CONFIG = program.opts().config as string
  let [word, ...rest] = top.rest
  if (program.opts().version) return cli.out(`Shoal version ${CLIENT_VERSION}\n`)
  let help = top.help
  if (word === 'help') {
    help = true
    ;[word, ...rest] = rest
  }
  if (word === undefined) return cli.out(usage(program))
  const noun = NOUNS[word]
  if (!noun && !WORDS[word])
    throw new Exit(
      1,
      `shoal: unknown command: shoal ${word}\n\n${suggestion('shoal', word, FIRST_WORDS)}Run 'shoal --help' for more information`,
    )
  let command: Command
  const path = [word]
  if (noun) {
    command = program.command(word).description(noun.text)
    ;(await noun.load(rest))(command, cli)
    // A verb may have verbs of its own, as in `buildx imagetools inspect`.
    do {
      const parent = command
      const inner = readFlags(parent, rest)
      const [verb, ...more] = inner.rest
      if (verb === undefined || inner.help) return cli.out(helpText(parent) + examplesText(parent.path))
      const found = parent.commands.find((c) => c.name() === verb || c.aliases().includes(verb)) as Command | undefined
      const verbs = (parent.commands as Command[]).filter((c) => !c.isHidden).flatMap((c) => [c.name(), ...c.aliases()])
      if (!found)
        throw new Exit(
          1,
          `shoal: unknown command: ${parent.path} ${verb}\n\n${suggestion(parent.path, verb, verbs)}Usage:  ${parent.path}\n\nRun '${parent.path} --help' for more information`,
        )
      path.push(found.name())
      command = found
      rest = more
    } while (command.commands.length > 0)
  } else {
    ;(await WORDS[word]!.load())(program, cli)
    command = program.commands.find((c) => c.name() === word) as Command
  }
  const read = readFlags(command, rest)
  if (help || read.help) return cli.out(helpText(command) + examplesText(command.path))
  if (IS_CLI_ONLY && noun?.needsHost)
    throw new Exit(1, `"${command.path}" is not in the package shoal-cli: run it on a Linux host that has shoald`)
  checkArguments(command, read.rest.length)
  applyConfigDefaults(command, path.join(' '))
  commandPath = path.join(' ')
  await program.parseAsync([...path, '--', ...read.rest], { from: 'user' }).catch(async (e: unknown) => {
    const reason = (e as NodeJS.ErrnoException).code === 'ECONNRESET' && (await (await cli.api()).revocation())
    if (reason) throw new Exit(1, reason)
    if (e instanceof Error && e.message)
      e.message = (await import('./context/wrong-context.js')).withContextRemedy(e, cli.flags)
    throw e
  })
}

let commandPath = ''
const writeError = writerFor(() => process.stderr)
const cli: Cli & { flags: HostFlags & { readonly logLevel?: string; readonly debug?: boolean } } = {
  flags: {},
  async api(): Promise<Api> {
    return (await import('./api.js')).Api.fromFlags(cli.flags, commandPath, (text) => cli.err(`WARNING: ${text}\n`))
  },
  out: writerFor(() => process.stdout),
  err(text, mode): void {
    const isHidden = /^(?:error|fatal)$/i.test(cli.flags.logLevel ?? '') && /^WARNING: .*\n$/.test(text)
    if (!isHidden) writeError(text, mode)
  },
}
// A pipe's reader may stop first (`| head`), which is no error.
process.stdout.on('error', (e: NodeJS.ErrnoException) => {
  if (e.code === 'EPIPE') process.exit(0)
  throw e
})
setConnectAttemptTimeout()
runToEnd('shoal', () => main(process.argv.slice(2), cli))
  .catch((caught: unknown) => {
    const e = firstError(caught)
    const error = e as Error & { status?: number }
    if (process.env.SHOAL_DEBUG || cli.flags.debug || cli.flags.logLevel === 'debug')
      process.stderr.write(`${redactSecrets(error.stack ?? '')}\n`)
    if (error.message) cli.err(`${redactSecrets(error.message)}\n`)
    process.exitCode = e instanceof Exit || e instanceof UsageError ? e.status : 1
  })
  // Ends the program despite open connections and unread standard input, but only after a slow reader has taken its
  // output.
  .finally(async () => {
    for (const stream of [process.stdout, process.stderr])
      await new Promise<void>((resolve) => stream.write('', () => resolve()))
    process.exit()
  })
