import { Command as Base, InvalidArgumentError, type Option } from 'commander'

/** A usage error, with docker's message. `status` is the command's own for flags, and 1 for arguments. */
export class UsageError extends Error {
  override readonly name = 'UsageError'
  constructor(
    message: string,
    readonly status: number,
  ) {
    super(message)
  }
}

/**
 * A commander command that reads flags as docker does (pflag): booleans never take the next word, `--x=false` works for
 * each of them, and short flags combine (`-itd`, `-p80:80`). commander still does declarations, help and dispatch.
 */
export class Command extends Base {
  /**
   * Whether flags may follow arguments. If not, everything from the first argument on belongs to the command in the
   * container.
   */
  interspersed = true
  /** What follows OPTIONS in the usage line; null if the arguments' names are enough. */
  argumentsText: string | null = null
  /** The exit status for a wrong flag. Verbs inherit it. */
  flagStatus = 125
  /** The long names of the options that the help lists first, in that order. */
  commonOptions: readonly string[] = []

  override createCommand(name?: string): Command {
    const verb = new Command(name)
    verb.flagStatus = this.flagStatus
    return verb
  }

  /** Ends flags at the first argument. `text` is for the usage line: "IMAGE [COMMAND] [ARG...]". */
  stopAtFirstArgument(text: string): this {
    this.interspersed = false
    this.argumentsText = text
    return this
  }

  takes(text: string): this {
    this.argumentsText = text
    return this
  }

  /** Whether the command is for programs and not for people. */
  get isHidden(): boolean {
    return (this as unknown as { readonly _hidden: boolean })._hidden
  }

  /** The command with its parents: "shoal container run". */
  get path(): string {
    return this.parent ? `${(this.parent as Command).path} ${this.name()}` : this.name()
  }

  get usageLine(): string {
    const options = this.options.some((o) => !o.hidden) ? ' [OPTIONS]' : ''
    if (this.commands.length > 0) return `${this.path}${options} COMMAND`
    const args =
      this.argumentsText ??
      this.registeredArguments
        .map((a) => {
          const name = a.name().toUpperCase()
          if (a.variadic) return a.required ? `${name} [${name}...]` : `[${name}...]`
          return a.required ? name : `[${name}]`
        })
        .join(' ')
    return `${this.path}${options}${args ? ` ${args}` : ''}`
  }
}

/** The texts that Go's strconv.ParseBool takes. */
function parseBool(text: string): boolean {
  if (['1', 't', 'T', 'TRUE', 'true', 'True'].includes(text)) return true
  if (['0', 'f', 'F', 'FALSE', 'false', 'False'].includes(text)) return false
  throw new InvalidArgumentError(`strconv.ParseBool: parsing "${text}": invalid syntax`)
}

/**
 * Reads the flags at the start of `argv`, or anywhere in it if the command allows that, into the command's option
 * values. Returns the remaining words; `help` says whether --help was among the flags.
 */
export function readFlags(c: Command, argv: readonly string[]): { rest: string[]; help: boolean } {
  const rest: string[] = []
  let help = false
  for (let i = 0; i < argv.length; i++) {
    const word = argv[i]!
    if (word === '--') {
      rest.push(...argv.slice(i + 1))
      break
    }
    if (!word.startsWith('-') || word === '-') {
      if (!c.interspersed || c.commands.length > 0) {
        rest.push(...argv.slice(i))
        break
      }
      rest.push(word)
      continue
    }
    if (word.startsWith('--')) {
      const eq = word.indexOf('=')
      const name = eq < 0 ? word : word.slice(0, eq)
      const given = eq < 0 ? null : word.slice(eq + 1)
      if (name === '--help') {
        help = true
        continue
      }
      const option = c.options.find((o) => o.long === name)
      if (!option) throw flagError(c, name === '--' ? `bad flag syntax: ${word}` : `unknown flag: ${name}`)
      if (!takesValue(option)) setBoolean(c, option, given ?? 'true')
      else if (given !== null) setValue(c, option, given)
      else if (i + 1 < argv.length) setValue(c, option, argv[++i]!)
      else throw flagError(c, `flag needs an argument: ${name}`)
      continue
    }
    // Short flags that are combined. The first that takes a value takes the rest of the word, or else the next word.
    for (let letters = word.slice(1); letters !== '';) {
      const letter = letters[0]!
      const option = c.options.find((o) => o.short === `-${letter}`)
      letters = letters.slice(1)
      if (!option) {
        if (letter === 'h') {
          help = true
          continue
        }
        throw flagError(c, `unknown shorthand flag: '${letter}' in ${word}`)
      }
      if (!takesValue(option)) {
        if (letters.startsWith('=')) {
          setBoolean(c, option, letters.slice(1))
          break
        }
        setBoolean(c, option, 'true')
        continue
      }
      if (letters !== '') setValue(c, option, letters.startsWith('=') ? letters.slice(1) : letters)
      else if (i + 1 < argv.length) setValue(c, option, argv[++i]!)
      else throw flagError(c, `flag needs an argument: '${letter}' in ${word}`)
      break
    }
  }
  return { rest, help }
}

const takesValue = (o: Option): boolean => o.required || o.optional

const flagError = (c: Command, why: string): UsageError =>
  new UsageError(`${why}\n\nUsage:  ${c.usageLine}\n\nRun '${c.path} --help' for more information`, c.flagStatus)

function setBoolean(c: Command, option: Option, text: string): void {
  const on = converted(c, option, text, () => parseBool(text)) as boolean
  c.setOptionValueWithSource(option.attributeName(), option.negate ? !on : on, 'cli')
}

function setValue(c: Command, option: Option, text: string): void {
  const name = option.attributeName()
  const before = c.getOptionValueSource(name) === 'cli' ? c.getOptionValue(name) : undefined
  const parse = option.parseArg as ((value: string, previous: unknown) => unknown) | undefined
  c.setOptionValueWithSource(
    name,
    converted(c, option, text, () => (parse ? parse(text, before) : text)),
    'cli',
  )
}

function converted(c: Command, option: Option, text: string, convert: () => unknown): unknown {
  try {
    return convert()
  } catch (e) {
    if (!(e instanceof InvalidArgumentError)) throw e
    const flag = option.short ? `${option.short}, ${option.long}` : option.long
    throw flagError(c, `invalid argument "${text}" for "${flag}" flag: ${e.message}`)
  }
}

/** Reports too few or too many arguments in docker's words. */
export function checkArguments(c: Command, given: number): void {
  const required = c.registeredArguments.filter((a) => a.required).length
  const most = c.registeredArguments.some((a) => a.variadic) ? Number.POSITIVE_INFINITY : c.registeredArguments.length
  if (given >= required && given <= most) return
  const count = (n: number): string => `${n} argument${n === 1 ? '' : 's'}`
  const what =
    most === 0
      ? 'accepts no arguments'
      : required === most
        ? `requires ${count(required)}`
        : most === Number.POSITIVE_INFINITY
          ? `requires at least ${count(required)}`
          : required === 0
            ? `requires at most ${count(most)}`
            : `requires at least ${required} and at most ${count(most)}`
  throw new UsageError(
    `shoal: '${c.path}' ${what}\n\nUsage:  ${c.usageLine}\n\n${most === Number.POSITIVE_INFINITY ? 'See' : 'Run'} '${c.path} --help' for more information`,
    1,
  )
}

/** The command's help page, in docker's order. */
export function helpText(c: Command, aliases: readonly string[] = []): string {
  const rows = (all: readonly [string, string][]): string => {
    const width = Math.max(...all.map(([a]) => a.length)) + 3
    return all.map(([a, b]) => `  ${a.padEnd(width)}${b}\n`).join('')
  }
  let out = `Usage:  ${c.usageLine}\n\n${c.description()}\n`
  const names = [...new Set([...aliases, ...c.aliases().map((a) => `${(c.parent as Command).path} ${a}`)])]
  if (names.length > 0) out += `\nAliases:\n  ${[c.path, ...names].join(', ')}\n`
  if (c.commands.length > 0)
    out += `\nCommands:\n${rows(
      (c.commands as readonly Command[])
        .filter((x) => !x.isHidden)
        .sort((a, b) => (a.name() < b.name() ? -1 : 1))
        .map((x): [string, string] => [x.name(), x.description()]),
    )}`
  const options = optionRows(c)
  const common = options.splice(0, c.commonOptions.length)
  if (common.length > 0) out += `\nCommon Options:\n${rows(common)}`
  if (options.length > 0) out += `\nOptions:\n${rows(options)}`
  if (c.commands.length > 0) out += `\nRun '${c.path} COMMAND --help' for more information on a command.\n`
  return out
}

/** The flags and the description of each option that is not hidden: the common ones, and then the others by name. */
export function optionRows(c: Command): [string, string][] {
  const rank = ({ long }: Option): number => [...c.commonOptions, long].indexOf(long)
  return c.options
    .filter((o) => !o.hidden)
    .sort((a, b) => rank(a) - rank(b) || (a.long! < b.long! ? -1 : 1))
    .map((o): [string, string] => {
      const value = /[<[](.+)[>\]]/.exec(o.flags)?.[1]
      const standard = o.defaultValue
      const shown =
        standard === undefined || standard === '' || typeof standard === 'boolean'
          ? ''
          : ` (default ${JSON.stringify(standard)})`
      return [
        `${o.short ? `${o.short}, ` : '    '}${o.long}${value ? ` ${value}` : ''}`,
        `${o.description.charAt(0).toUpperCase()}${o.description.slice(1)}${shown}`,
      ]
    })
}
