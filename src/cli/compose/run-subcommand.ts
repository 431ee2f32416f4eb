import type { Cli } from '../command.js'
import { Command, readFlags } from '../flags.js'

type Register = (parent: Command, cli: Cli) => void

/** Runs another `shoal` subcommand in this process, with these arguments. */
export async function runSubcommand(cli: Cli, register: Register, words: readonly string[]): Promise<void> {
  const program = new Command('shoal').enablePositionalOptions().exitOverride() as Command
  register(program, cli)
  const [verb = '', ...rest] = words
  const command = program.commands.find((c) => c.name() === verb) as Command
  await program.parseAsync([verb, '--', ...readFlags(command, rest).rest], { from: 'user' })
}
