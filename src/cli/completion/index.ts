import { printable } from '../../common/printable.js'
import { type Cli, type Command, Exit } from '../command.js'
import type { CommandTables } from '../commands.js'
import { Command as Line, readFlags } from '../flags.js'
import { SCRIPTS } from './scripts.js'
import {
  ARGUMENTS,
  type Completion,
  type CompletionSource,
  completionsOf,
  FILTER_KEYS,
  FIRST_LEVEL,
  FLAG_VALUES,
} from './values.js'

/** How long to wait for the engine. The user has pressed a key and is waiting too. */
const ENGINE_TIMEOUT_MS = 5000

export function registerCompletion(parent: Command, cli: Cli): void {
  parent
    .command('completion')
    .description('Print a shell completion script')
    .argument('<shell>')
    .takes('bash|zsh|fish')
    .action((shell: string) => {
      const script = SCRIPTS[shell]
      if (script === undefined) throw new Exit(1, `unknown shell "${shell}": use bash, zsh or fish`)
      cli.out(script)
    })
}

/**
 * `__complete -- WORD... LAST` prints what LAST may become, one per line, with a description after a tab. `tables` come
 * from commands.ts. They are passed in because that module loads this one.
 */
export function registerComplete(parent: Command, cli: Cli, tables: CommandTables): void {
  parent
    .command('__complete', { hidden: true })
    .argument('[words...]')
    .action(async (words: string[]) => {
      const late = new Promise<readonly Completion[]>((resolve) => setTimeout(resolve, ENGINE_TIMEOUT_MS, []).unref())
      // A tab or a line end in a name would make other candidates of it.
      for (const [word, about] of await Promise.race([candidates(parent, cli, words, tables), late]))
        if (printable(word) === word) cli.out(about ? `${word}\t${printable(about)}\n` : `${word}\n`)
    })
}

/** The words that can follow `words`, whose last one is unfinished. */
export async function candidates(
  program: Command,
  cli: Cli,
  words: readonly string[],
  { NOUNS, WORDS }: CommandTables,
): Promise<readonly Completion[]> {
  const last = words[words.length - 1] ?? ''
  const read = parseWords(program, words.slice(0, -1))
  // `cli` uses the same object, so the program's own flags also choose the engine that is asked.
  if (read.open || last.startsWith('-'))
    return withPrefix(last, await completeFlag(cli, program, '', '', read.open, last))
  const [first, ...rest] = read.words.filter((w) => w !== 'help')
  if (first === undefined) {
    const shown = Object.entries({ ...NOUNS, ...WORDS }).filter(([, e]) => !e.hidden)
    return withPrefix(
      last,
      shown.map(([name, e]): Completion => [name, e.text]),
    )
  }
  const entry = NOUNS[first] ?? WORDS[first]
  if (!entry) return []
  const parent = NOUNS[first] ? new Line('shoal').command(first) : new Line('shoal')
  ;(await entry.load())(parent as Command, cli)
  const verbs = parent.commands as readonly Line[]
  const [verb, after] = NOUNS[first] ? [rest[0], rest.slice(1)] : [first, rest]
  if (verb === undefined)
    return withPrefix(
      last,
      verbs.filter((c) => !c.isHidden).map((c): Completion => [c.name(), c.description()]),
    )
  const command = verbs.find((c) => c.name() === verb || c.aliases().includes(verb))
  if (!command) return []
  const path = NOUNS[first] ? `${first} ${command.name()}` : (FIRST_LEVEL[verb] ?? `container ${verb}`)
  const noun = path.split(' ')[0]!
  const { words: given, open } = parseWords(command, after)
  if (open || (last.startsWith('-') && (command.interspersed || given.length === 0)))
    return withPrefix(last, await completeFlag(cli, command, noun, path, open, last))
  const places = ARGUMENTS[path] ?? []
  const repeats = places[places.length - 1] === '...'
  const kinds = (repeats ? places.slice(0, -1) : places) as readonly (CompletionSource | null)[]
  const kind = kinds[repeats ? Math.min(given.length, kinds.length - 1) : given.length]
  const taken = new Set(given)
  return kind
    ? withPrefix(
        last,
        (await completionsOf(cli, kind)).filter(([w]) => !taken.has(w)),
      )
    : []
}

/** The arguments that were given to a command, and the flag that still needs its value. */
function parseWords(
  command: Line,
  given: readonly string[],
): { readonly words: readonly string[]; readonly open: string | null } {
  const before = given[given.length - 1] ?? ''
  const flag = command.options.find((o) => o.long === before || (o.short !== undefined && o.short === before))
  const open = flag && (flag.required || flag.optional) ? flag.long! : null
  try {
    return { words: readFlags(command, open ? given.slice(0, -1) : given).rest, open }
  } catch {
    // For unknown flags and bad values, take the words that are clearly no flags.
    return { words: given.filter((w) => !w.startsWith('-')), open }
  }
}

/** Completes a flag's name, or its value: after the flag, or after = in the same word. */
async function completeFlag(
  cli: Cli,
  command: Line,
  noun: string,
  path: string,
  open: string | null,
  last: string,
): Promise<readonly Completion[]> {
  const equals = last.indexOf('=')
  const name = open ?? (last.startsWith('--') && equals > 0 ? last.slice(0, equals) : null)
  if (name === null)
    return [
      ...command.options.filter((o) => !o.hidden).map((o): Completion => [o.long!, o.description]),
      ['--help', 'show what the command does'],
    ]
  const source: CompletionSource | undefined =
    name === '--filter'
      ? (FILTER_KEYS[path.endsWith('prune') ? 'none' : noun] ?? ['label', 'until']).map((key) => `${key}=`)
      : (FLAG_VALUES[`${noun} ${name}`] ?? FLAG_VALUES[name])
  const values = source ? await completionsOf(cli, source) : []
  return open ? values : values.map(([value, about]): Completion => [`${name}=${value}`, about])
}

function withPrefix(last: string, all: readonly Completion[]): Completion[] {
  const found = new Map(all.filter(([w]) => w.startsWith(last)).map((w) => [w[0], w]))
  return [...found.values()].sort(([a], [b]) => (a < b ? -1 : 1))
}
