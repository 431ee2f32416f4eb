import { stripVTControlCharacters } from 'node:util'
import { Api } from '../../../src/cli/api.js'
import type { Cli } from '../../../src/cli/command.js'
import { NOUNS } from '../../../src/cli/commands.js'
import { Command, checkArguments, readFlags } from '../../../src/cli/flags.js'
import type { Outcome } from './driver.js'

/**
 * Runs `shoal NOUN VERB ...` against a daemon's socket, with the command's own code but in this process. Starting a process for
 * each would take about as much CPU time as the daemons do.
 */
export async function runInProcess(socket: string, [noun = '', ...words]: readonly string[]): Promise<Outcome> {
  let output = ''
  const print = (text: string): void => {
    output += stripVTControlCharacters(text)
  }
  const path = [noun]
  const cli: Cli = {
    api: () => Api.fromFlags({ host: `unix://${socket}` }, path.join(' '), print),
    out: print,
    err: print,
  }
  const program = new Command('shoal').enablePositionalOptions().exitOverride()
  let command: Command = program.command(noun)
  const register = await NOUNS[noun]!.load(words)
  register(command, cli)
  while (command.commands.length > 0) {
    path.push(words.shift()!)
    command = command.commands.find((verb) => verb.name() === path.at(-1)) as Command
  }
  try {
    const { rest } = readFlags(command, words)
    checkArguments(command, rest.length)
    await program.parseAsync([...path, '--', ...rest], { from: 'user' })
    return { ok: true, output: output.trim() }
  } catch (error) {
    if (error instanceof TypeError || error instanceof ReferenceError) throw error
    return { ok: false, output: (output + (error as Error).message).trim() }
  }
}
