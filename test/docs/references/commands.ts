import type { Cli } from '../../../src/cli/command.js'
import { NOUNS, WORDS } from '../../../src/cli/commands.js'
import { Command, optionRows } from '../../../src/cli/flags.js'
import { globalFlags } from '../../../src/cli/global-flags.js'
import { code, escaped, page, table } from './markdown.js'

const link = ({ path }: Command): string => `[${path}](#${path.replaceAll(' ', '-')})`
const byName = (a: Command, b: Command): number => (a.name() < b.name() ? -1 : 1)
const subcommands = (parent: Command): Command[] =>
  (parent.commands as Command[]).filter((c) => !c.isHidden).sort(byName)
const withDescendants = (command: Command): Command[] => [command, ...subcommands(command).flatMap(withDescendants)]

const commandTable = (commands: readonly Command[]): string =>
  table(
    ['command', 'description'],
    commands.map((c) => [link(c), escaped(c.description())]),
  )

const optionTable = (command: Command): string =>
  table(
    ['option', 'description'],
    optionRows(command).map(([flags, text]) => [code(flags.trim()), escaped(text)]),
  )

async function topLevelCommands(): Promise<Command[]> {
  const cli = { flags: {}, out() {}, err() {} } as unknown as Cli
  const commands: Command[] = []
  for (const [name, { text, hidden, load }] of Object.entries({ ...WORDS, ...NOUNS })) {
    if (hidden) continue
    const program = new Command('shoal')
    const register = await load()
    register(name in NOUNS ? program.command(name).description(text) : program, cli)
    commands.push(subcommands(program).find((c) => c.name() === name)!)
  }
  return commands.sort(byName)
}

/** A shortcut such as `shoal run` links to the options of the command that it stands for. */
function section(command: Command, all: readonly Command[]): string[] {
  const options = optionTable(command)
  const first = all.find((c) => c.description() === command.description() && optionTable(c) === options)!
  const described = command.registeredArguments.filter((a) => a.description)
  const aliases = command.aliases().map(code).join(', ')
  return [
    `${'#'.repeat(command.path.split(' ').length)} ${command.path}`,
    escaped(command.description()),
    code(command.usageLine) + (aliases && ` (also ${aliases})`),
    commandTable(subcommands(command)),
    table(
      ['argument', 'description'],
      described.map((a) => [code(a.name().toUpperCase()), escaped(a.description)]),
    ),
    options && first !== command ? `The options are those of ${link(first)}.` : options,
  ]
}

export async function commandsPage(): Promise<string> {
  const topLevel = await topLevelCommands()
  const all = topLevel.flatMap(withDescendants)
  return page('Commands', 'src/cli', [
    '`shoal COMMAND --help` prints the same options. [The `shoal` command](../cli.md) has exit statuses, contexts and output formats.',
    commandTable(topLevel),
    '## Global options',
    optionTable(globalFlags(new Command('shoal'))),
    ...all.flatMap((command) => section(command, all)),
  ])
}
