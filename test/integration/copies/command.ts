// The `shoal` commands that sequences run, and how they are found in the remedies that Shoal prints.
import { parseArgs } from 'node:util'

const VERBS = [
  'stack rollback',
  'stack rm',
  'volume move',
  'volume adopt',
  'volume abandon',
  'volume failover',
  'volume restore',
  'volume rm',
  'volume prune',
  'backup run',
  'backup repair',
] as const
export type Verb = (typeof VERBS)[number]

export interface Command {
  readonly verb: Verb
  /** The stack, volume or group, and then the node if the verb takes one. */
  readonly args: readonly string[]
  readonly flags: Readonly<Record<string, string | boolean | undefined>>
}

/** A command that a message advises. */
export interface Remedy {
  readonly command: Command
  /** The whole message. */
  readonly message: string
  /** Whether the clause with the command says that tasks will have less data afterwards. */
  readonly announcesLoss: boolean
}

const VALUE = { type: 'string' } as const
const FLAGS_WITH_VALUES = { copy: VALUE, node: VALUE, point: VALUE, snapshot: VALUE, filter: VALUE, target: VALUE }
const QUOTED_COMMAND = /[`"]shoal ([^`"]+)[`"]/g
const LOSS = /\b(lacks?|without|empty|empties|loss|loses?|discards|go(es)? back|replaces|a backup)\b/

/** Parses a command line without the word "shoal". Returns null if sequences do not run that verb. */
export function parseCommand(line: string): Command | null {
  const words = line.trim().split(/ +/)
  const verb = VERBS.find((known) => known === words.slice(0, 2).join(' '))
  if (!verb) return null
  const { values, positionals } = parseArgs({ args: words.slice(2), options: FLAGS_WITH_VALUES, strict: false })
  return { verb, args: positionals, flags: { ...values } }
}

/** The arguments of `shoal` for a command. */
export function commandWords({ verb, args, flags }: Command): string[] {
  const options = Object.entries(flags).map(([name, value]) => (value === true ? `--${name}` : `--${name}=${value}`))
  return [...verb.split(' '), ...options, ...args]
}

/** The flags that skip a command's question, and its wait for tasks that may need a remedy first. */
const SCRIPT_FLAGS: Partial<Record<Verb, Command['flags']>> = {
  'stack rollback': { detach: true },
  'volume move': { detach: true },
  'volume adopt': { force: true },
  'volume abandon': { force: true },
  'volume failover': { force: true, detach: true },
  'volume restore': { force: true },
  'volume prune': { force: true },
}

/** The arguments with which a driver runs a command. `stack rm` would wait for the tasks of a host that is down. */
export function scriptWords({ verb, args, flags }: Command, areAllHostsUp: boolean): string[] {
  const detach = verb === 'stack rm' && !areAllHostsUp
  return commandWords({ verb, args, flags: { ...flags, ...SCRIPT_FLAGS[verb], ...(detach && { detach }) } })
}

/** The commands that a message advises, in its order. */
export function remediesIn(message: string): Remedy[] {
  return message.split(/[;\n]|(?<=[`)]), or /).flatMap((clause) =>
    [...clause.matchAll(QUOTED_COMMAND)].flatMap(([, line]) => {
      const command = parseCommand(line!)
      return command ? { command, message, announcesLoss: LOSS.test(clause.replace(QUOTED_COMMAND, '')) } : []
    }),
  )
}
