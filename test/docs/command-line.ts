import { readFileSync } from 'node:fs'
import type { Cli } from '../../src/cli/command.js'
import { NOUNS, WORDS } from '../../src/cli/commands.js'
import { Command, checkArguments, readFlags } from '../../src/cli/flags.js'
import { globalFlags } from '../../src/cli/global-flags.js'
import { daemonCommand } from '../../src/daemon/options.js'

const silent: Cli = {
  flags: {},
  api: () => Promise.reject(new Error('only read')),
  out() {},
  err() {},
} as unknown as Cli

/** Words of the docker command alone: it is asked itself, or they are run on the lab. */
const OF_DOCKER = new Set(['buildx', 'stack'])

/** Throws what the command's own parser says of these words; of programs that are not the project's it knows nothing. */
export async function checkCommand(line: readonly string[]): Promise<void> {
  const words = line.slice(line.findIndex((w) => w !== 'sudo' && !/^[A-Za-z_]+=/.test(w)))
  const [program = '', ...rest] = words
  const name = program.replace(/^.*\//, '')
  if (name === 'shoald')
    daemonCommand('')
      .configureOutput({ writeErr() {} })
      .parse(rest, { from: 'user' })
  else if (name === 'npm' && (rest[0] === 'run' || rest[0] === 'test' || rest[0] === 'start'))
    checkScript(rest[0] === 'run' ? rest.find((w, i) => i > 0 && !w.startsWith('-'))! : rest[0])
  else if (name === 'shoal') await checkShoal(rest)
  else if (name === 'docker' && !OF_DOCKER.has(rest.find((w) => !w.startsWith('-')) ?? '')) await checkShoal(rest)
}

/** Of package.json. */
export function checkScript(name: string): void {
  const { scripts } = JSON.parse(readFileSync('package.json', 'utf8')) as { scripts: Record<string, string> }
  if (!(name in scripts)) throw new Error(`package.json has no script "${name}"`)
}

async function checkShoal(words: readonly string[]): Promise<void> {
  const found = await findCommand(words)
  if (found === null) return
  const read = readFlags(found.command, found.rest)
  if (!read.help) checkArguments(found.command, read.rest.length)
}

/** The command that these words of `shoal` name, and what follows it. Null: they name none, or only a group of commands. */
export async function findCommand(
  words: readonly string[],
): Promise<{ readonly command: Command; readonly rest: readonly string[] } | null> {
  const program = globalFlags(new Command('shoal').enablePositionalOptions())
  program.interspersed = false
  program.takes('COMMAND [ARG...]')
  const [first, ...rest] = readFlags(program, words).rest
  if (first === undefined) return null
  const noun = NOUNS[first]
  const entry = noun ?? WORDS[first]
  if (!entry) throw new Error(`shoal has no command "${first}"`)
  const parent = noun ? program.command(first) : program
  ;(await entry.load())(parent, silent)
  return subcommand(parent, noun ? readFlags(parent, rest).rest : [first, ...rest])
}

function subcommand(parent: Command, [name, ...rest]: readonly string[]): Awaited<ReturnType<typeof findCommand>> {
  if (name === undefined) return null
  const command = parent.commands.find((c) => c.name() === name || c.aliases().includes(name)) as Command | undefined
  if (!command) throw new Error(`${parent.path} has no command "${name}"`)
  const isGroup = command.commands.some((c) => c.name() === rest[0])
  return isGroup ? subcommand(command, rest) : { command, rest }
}
