import type { Cli } from '../../../src/cli/command.js'
import { NOUNS, WORDS } from '../../../src/cli/commands.js'
import { Command, optionRows } from '../../../src/cli/flags.js'
import { globalFlags } from '../../../src/cli/global-flags.js'
import { code, escaped, page, table } from './markdown.js'

type OptionRow = ReturnType<typeof optionRows>[number]

/** From how many equal options on a command refers to a related one, instead of repeating their descriptions. */
const SHARED_OPTIONS_MIN = 12

const link = ({ path }: Command, text = path): string => `[${text}](#${path.replaceAll(' ', '-')})`
const byName = (a: Command, b: Command): number => (a.name() < b.name() ? -1 : 1)
const subcommands = (parent: Command): Command[] =>
  (parent.commands as Command[]).filter((c) => !c.isHidden).sort(byName)
const withDescendants = (command: Command): Command[] => [command, ...subcommands(command).flatMap(withDescendants)]

const commandTable = (commands: readonly Command[]): string =>
  table(
    ['command', 'description'],
    commands.map((c) => [link(c), escaped(c.description())]),
  )

const optionTable = (rows: readonly OptionRow[]): string =>
  table(
    ['option', 'description'],
    rows.map(([flags, text]) => [code(flags.trim()), escaped(text)]),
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

const keyOf = ([flags, text]: OptionRow): string => `${flags.trim()} ${text}`

/**
 * Returns the paragraphs with a command's options. A shortcut such as `shoal run` links to the command that it stands for.
 * One such as `service update` only names the options that it shares with an earlier command of its noun.
 */
function optionParagraphs(command: Command, all: readonly Command[]): string[] {
  const rows = optionRows(command)
  const options = optionTable(rows)
  const first = all.find((c) => c.description() === command.description() && optionTable(optionRows(c)) === options)!
  if (options && first !== command) return [`The options are those of ${link(first)}.`]
  for (const other of all.slice(0, all.indexOf(command)).filter(({ parent }) => parent === command.parent)) {
    const keys = new Set(optionRows(other).map(keyOf))
    const shared = rows.filter((row) => keys.has(keyOf(row)))
    if (shared.length < SHARED_OPTIONS_MIN) continue
    const names = shared.map(([flags]) => code(/--[\w-]+/.exec(flags)![0])).join(', ')
    return [optionTable(rows.filter((row) => !shared.includes(row))), `As for ${link(other)}: ${names}.`]
  }
  return [options]
}

function section(command: Command, all: readonly Command[]): string[] {
  const children = subcommands(command).map((c) => link(c, c.name()))
  const described = command.registeredArguments.filter((a) => a.description)
  const aliases = command.aliases().map(code).join(', ')
  return [
    `${'#'.repeat(command.path.split(' ').length)} ${command.path}`,
    escaped(command.description()),
    code(command.usageLine) + (aliases && ` (also ${aliases})`),
    children.length > 0 ? `Commands: ${children.join(', ')}.` : '',
    table(
      ['argument', 'description'],
      described.map((a) => [code(a.name().toUpperCase()), escaped(a.description)]),
    ),
    ...optionParagraphs(command, all),
  ]
}

export async function commandsPage(): Promise<string> {
  const topLevel = await topLevelCommands()
  const all = topLevel.flatMap(withDescendants)
  return page('Commands', 'src/cli', [
    '`shoal COMMAND --help` prints the same options. [The `shoal` command](../cli.md) has exit statuses, contexts and output formats.',
    commandTable(topLevel),
    '## Global options',
    optionTable(optionRows(globalFlags(new Command('shoal')))),
    ...all.flatMap((command) => section(command, all)),
  ])
}
