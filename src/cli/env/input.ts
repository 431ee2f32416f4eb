// Reads the variables that `shoal env set` and `import` are given. No message has a value, except for a file's own mistakes.
import { readStreamBounded } from '../../common/bounded-read.js'
import { strictFileText } from '../../common/file-text.js'
import { ENV_BYTES_MAX, isVariableName, VARIABLE_NAME_RULE, variableList } from '../../common/rules/stack-env.js'
import { disk } from '../../compose/host-files.js'
import { parseEnvFile } from '../../compose/index.js'
import { type Cli, Exit } from '../command.js'
import { readHidden } from '../login.js'

/** Reads the arguments NAME=VALUE, or one NAME whose value is on standard input. @throws Exit */
export async function readAssignments(cli: Cli, args: readonly string[]): Promise<Map<string, string>> {
  const [first = '', ...others] = args
  if (isVariableName(first) && (others.length === 0 || others.join(' ') === '-'))
    return new Map([[first, await readValue(cli, first)]])
  const variables = new Map<string, string>()
  for (const [index, arg] of args.entries()) {
    const at = arg.indexOf('=')
    if (at < 0)
      throw new Exit(1, `argument ${index + 1} has no "=": give NAME=VALUE, or one NAME to read standard input`)
    const name = arg.slice(0, at)
    if (!isVariableName(name)) throw new Exit(1, `argument ${index + 1} has an invalid name: ${VARIABLE_NAME_RULE}`)
    if (variables.has(name)) throw new Exit(1, `${name} is given twice: give each variable once`)
    variables.set(name, arg.slice(at + 1))
  }
  return variables
}

/** Reads standard input without its last line end. A terminal gives one line, and does not show it. */
async function readValue(cli: Cli, name: string): Promise<string> {
  const value = process.stdin.isTTY
    ? await readHidden(cli, `Value of ${name}: `)
    : strictFileText(await readStreamBounded(process.stdin, ENV_BYTES_MAX, 'stdin'), 'stdin').replace(/\r?\n$/, '')
  // The first command of a pipeline may have failed.
  if (value === '') throw new Exit(1, `standard input has no value for ${name}: for an empty one, give ${name}=`)
  return value
}

/** Reads files as Compose reads a .env. They may refer to the shell's variables, their own, and `stored`, but to no unset one. @throws Exit */
export function readEnvFiles(
  paths: readonly string[],
  stored: ReadonlyMap<string, string>,
  warn: (text: string) => void,
): Map<string, string> {
  const variables = new Map<string, string>()
  const referenced = new Set<string>()
  const lookup = (name: string): string | undefined => {
    referenced.add(name)
    return process.env[name]
  }
  const fallback = (name: string): string | undefined => variables.get(name) ?? stored.get(name)
  for (const path of paths) {
    const bytes = disk.read(path)
    if (!bytes) throw new Exit(1, `no such file: ${path}`)
    const read = parseEnvFile(bytes, path === '-' ? 'stdin' : path, lookup, warn, fallback, () => true)
    if (read.size === 0) throw new Exit(1, `${path === '-' ? 'standard input' : path} has no variables`)
    for (const [name, value] of read) variables.set(name, value)
  }
  const expanded = [...referenced].filter((name) => fallback(name) !== undefined)
  if (expanded.length > 0)
    warn(`references to ${variableList(expanded)} are stored expanded, so they do not follow a later "shoal env set"`)
  return variables
}
