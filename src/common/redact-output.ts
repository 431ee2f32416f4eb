// Hides the values of a program's environment, secrets and command line in its output, before a message quotes that. Pure.
import { COMMON_VALUE, CREDENTIAL_NAME, redactMessage } from './redact.js'

/** The value of a variable or a secret. */
export interface NamedValue {
  readonly name: string
  readonly value: string
}

/** What a program was started with. */
export interface ProcessInput {
  /** The variables, as NAME=VALUE. */
  readonly env: readonly string[]
  /** The secrets that it can read, each with its name. */
  readonly secrets?: readonly NamedValue[]
  /** Command lines, each with its program first. */
  readonly commands: readonly (readonly string[])[]
}

/** Shorter values are found in too many words. In characters. */
const VALUE_LENGTH_MIN = 4
const ARGUMENT = '<argument>'
/** The arguments that explain an error: words, flags, paths, addresses, and URLs without a login. */
const PLAIN_ARGUMENT =
  /^(?:.{0,5}|[A-Za-z][a-z]*[.!]?|--[a-z][a-z-]*|\.?\/[\w./-]*|[a-z]+:\/\/[\w.:/[\]-]*|(?:\d+(?:\.\d+){3}|[a-z]+)(?::\d+)?(?:\/[\w./-]*)?)$/s
/** The flags whose value is a password in the common clients. */
const CREDENTIAL_FLAG = /^(?:-a|--?[\w-]*(?:pass|secret|token|key|auth)[\w-]*)$/i

/** Replaces the values of variables and secrets with their names, as "<DB_PASSWORD>", and arguments with "<argument>". */
export const redactOutput = (text: string, input: ProcessInput): string =>
  text === '' ? '' : outputRedactor(input)(text)

/** Returns `redactOutput` for one program. It is meant for many lines, and its time does not grow with the number of values. */
export function outputRedactor(input: ProcessInput): (text: string) => string {
  const placeholders = placeholdersOf(input)
  const values = [...placeholders.keys()].filter((value) => value.length >= VALUE_LENGTH_MIN)
  const lengthsByStart = new Map(
    [...Map.groupBy(values, (value) => value.slice(0, VALUE_LENGTH_MIN))].map(([start, group]) => [
      start,
      [...new Set(group.map((value) => value.length))].sort((a, b) => b - a),
    ]),
  )
  return (text) => {
    let result = ''
    let copied = 0
    for (let at = 0; at < text.length; at++) {
      const lengths = lengthsByStart.get(text.slice(at, at + VALUE_LENGTH_MIN))
      const length = lengths?.find((n) => at + n <= text.length && placeholders.has(text.slice(at, at + n)))
      if (length === undefined || at + length <= copied) continue
      // A value that begins inside another one is hidden with it.
      if (at >= copied) result += text.slice(copied, at) + placeholders.get(text.slice(at, at + length))
      copied = at + length
    }
    return redactMessage(result + text.slice(copied))
  }
}

/** Returns the placeholder of each form in which a program may print one of its values. */
function placeholdersOf({ env, secrets = [], commands }: ProcessInput): Map<string, string> {
  const placeholders = new Map<string, string>()
  for (const value of commands.flatMap(privateArguments)) placeholders.set(value, ARGUMENT)
  const variables = env
    .map((variable): NamedValue => {
      const [, name = '', value = ''] = /^([^=]*)=(.*)$/s.exec(variable) ?? []
      return { name, value }
    })
    .filter(({ name, value }) => !COMMON_VALUE.test(value) || CREDENTIAL_NAME.test(name))
  // A secret's file usually ends with a line feed that is no part of the value.
  const all = [...variables, ...secrets.map(({ name, value }) => ({ name, value: value.trim() }))]
  // A program may print a part of a value, such as the password in a URL. A log has each line by itself.
  for (const { name, value } of all) {
    const lines = value.split('\n').map((line) => line.trim())
    for (const line of lines) if (!COMMON_VALUE.test(line)) placeholders.set(line, `<${name}>`)
    for (const word of wordsOf(value)) if (!PLAIN_ARGUMENT.test(word)) placeholders.set(word, `<${name}>`)
  }
  for (const { name, value } of all)
    for (const form of [value, JSON.stringify(value).slice(1, -1), encodeURIComponent(value.toWellFormed())])
      placeholders.set(form, `<${name}>`)
  return placeholders
}

/** Returns the words of a command line that may be a password. The names of programs are not among them. */
function privateArguments(command: readonly string[]): string[] {
  const scriptIndex = /sh$/.test(command[0] ?? '') ? command.findIndex((word) => /^-[a-z]*c$/.test(word)) + 1 : 0
  // The words after a shell's script are its arguments.
  const lines =
    scriptIndex > 0
      ? [...(command[scriptIndex] ?? '').split(/&&|[;|\n]/), command.toSpliced(1, scriptIndex).join(' ')]
      : [command.join(' ')]
  return lines.map(wordsOf).flatMap((words) =>
    words.flatMap((word, i) => {
      const isPrivate = i > 0 && (CREDENTIAL_FLAG.test(words[i - 1]!) || !PLAIN_ARGUMENT.test(word))
      // A flag's value may follow it without a space, as in "-pPASSWORD".
      return isPrivate ? [word, word.replace(/^-[a-z]/i, '')] : []
    }),
  )
}

/** Splits a text at spaces, quotes, and the separators of assignments, logins and queries. */
const wordsOf = (text: string): string[] =>
  text
    .replace(/:\/\/([^\s:@/]*):([^\s@]*)@/g, ':// $1 $2 ')
    .split(/[\s"'`=?&,<>()]+/)
    .filter(Boolean)
