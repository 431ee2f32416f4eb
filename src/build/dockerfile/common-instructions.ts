// Instructions that both builders read in the same way.
import { invalid } from '../../common/index.js'
import { didYouMean } from '../../common/suggest.js'
import { dockerfileError } from './errors.js'
import { goQuote } from './go-text.js'
import { trim } from './lines.js'
import { nameAndRest, quotedWords, splitCommand, splitOnWhitespace } from './words.js'

/** A name with its value, of ENV or LABEL. */
export interface Pair {
  readonly name: string
  readonly value: string
}

/** A command line: words to execute, or one text for the shell. */
export interface CommandLine {
  readonly words: readonly string[]
  readonly isShell: boolean
}

/** What is needed of a statement here. */
export interface CommonStatement {
  /** The command word in lower case. */
  readonly command: string
  /** The text after command word and flags. */
  readonly rest: string
  /** The statement as the file has it. */
  readonly code: string
  /** `rest` as a list, if it is a JSON list and the instruction takes one. */
  readonly list: readonly string[] | null
}

/** Such an instruction. `W` is what a builder adds to every instruction. */
export type CommonInstruction<W> = W &
  (
    | { readonly kind: 'cmd' | 'entrypoint'; readonly line: CommandLine }
    | { readonly kind: 'expose'; readonly ports: readonly string[] }
    | { readonly kind: 'maintainer' | 'stopsignal' | 'user'; readonly value: string }
    | { readonly kind: 'workdir'; readonly value: string }
    | { readonly kind: 'onbuild'; readonly trigger: string }
    | { readonly kind: 'shell'; readonly words: readonly string[] }
    | { readonly kind: 'volume'; readonly paths: readonly string[] }
  )

const INSTRUCTIONS: readonly string[] = [
  ...['ADD', 'ARG', 'CMD', 'COPY', 'ENTRYPOINT', 'ENV', 'EXPOSE', 'FROM', 'HEALTHCHECK', 'LABEL', 'MAINTAINER'],
  ...['ONBUILD', 'RUN', 'SHELL', 'STOPSIGNAL', 'USER', 'VOLUME', 'WORKDIR'],
]

/** The error for an unknown instruction. The suggestion is lowercase if the word is. */
export function unknownInstruction(written: string): Error {
  const isLowercase = written === written.toLowerCase()
  const hint = didYouMean(written, isLowercase ? INSTRUCTIONS.map((i) => i.toLowerCase()) : INSTRUCTIONS)
  return invalid('unknownInstruction', `unknown instruction: ${written}${hint}`, { instruction: written.toUpperCase() })
}

/** The error for an instruction that lacks its arguments. */
export const atLeastOne = (command: string): Error => dockerfileError(`${command} requires at least one argument`)

/** The arguments of a statement as a command line. */
export const commandLineOf = ({ rest, list }: CommonStatement): CommandLine => ({
  words: list ?? (rest === '' ? [] : [rest]),
  isShell: list === null,
})

/**
 * Reads an instruction of this module; null if it is another one. `refuseFlags` throws if the statement has flags.
 *
 * @throws invalid `badDockerfile`
 */
export function readCommonInstruction<W extends object>(
  s: CommonStatement,
  base: W,
  refuseFlags: () => void,
): CommonInstruction<W> | null {
  const { command, rest, list } = s
  const NAME = command.toUpperCase()
  const words = list ?? splitOnWhitespace(rest)
  switch (command) {
    case 'cmd':
    case 'entrypoint':
      refuseFlags()
      return { ...base, kind: command, line: commandLineOf(s) }
    case 'expose':
      if (words.length === 0) throw atLeastOne(NAME)
      refuseFlags()
      return { ...base, kind: 'expose', ports: [...words].sort() }
    case 'maintainer':
    case 'stopsignal':
    case 'user':
    case 'workdir':
      if (rest === '') throw dockerfileError(`${NAME} requires exactly one argument`)
      refuseFlags()
      return { ...base, kind: command, value: rest }
    case 'onbuild':
      return { ...base, kind: 'onbuild', trigger: readTrigger(s, refuseFlags) }
    case 'shell':
      refuseFlags()
      if (commandLineOf(s).words.length === 0) throw atLeastOne(NAME)
      if (!list) throw dockerfileError('SHELL requires the arguments to be in JSON form')
      return { ...base, kind: 'shell', words: list }
    case 'volume': {
      if (words.length === 0) throw atLeastOne(NAME)
      refuseFlags()
      const paths = words.map(trim)
      if (paths.includes('')) throw dockerfileError('VOLUME specified can not be an empty string')
      return { ...base, kind: 'volume', paths }
    }
    default:
      return null
  }
}

function readTrigger({ rest, code }: CommonStatement, refuseFlags: () => void): string {
  const trigger = splitCommand(rest).command.toUpperCase()
  if (trigger === '') throw atLeastOne('ONBUILD')
  refuseFlags()
  if (trigger === 'ONBUILD') throw dockerfileError("Chaining ONBUILD via `ONBUILD ONBUILD` isn't allowed")
  if (trigger === 'MAINTAINER' || trigger === 'FROM')
    throw dockerfileError(`${trigger} isn't allowed as an ONBUILD trigger`)
  return code.replace(/^ONBUILD\s*/i, '')
}

/** Reads `NAME=VALUE ...`, or the old form with one name and everything after it. @throws invalid `badDockerfile` */
export function readPairs(rest: string, command: string, escapeWith: string): Pair[] {
  const words = quotedWords(rest, escapeWith)
  if (words.length === 0) return []
  if (!words[0]!.includes('=')) {
    const old = nameAndRest(rest)
    if (!old) throw dockerfileError(`${command} must have two arguments`)
    return [{ name: old[0], value: old[1] }]
  }
  return words.map((word) => {
    const at = word.indexOf('=')
    if (at < 0)
      throw dockerfileError(`Syntax error - can't find = in ${goQuote(word)}. Must be of the form: name=value`)
    return { name: word.slice(0, at), value: word.slice(at + 1) }
  })
}

/** Checks what `readPairs` has read for ENV or LABEL. @throws invalid `badDockerfile` */
export function checkPairs(command: string, pairs: readonly Pair[]): void {
  if (pairs.length === 0) throw atLeastOne(command)
  if (pairs.some((p) => p.name === '')) throw dockerfileError(`${command} names can not be blank`)
}

/** Reads one word of ARG. The value is null if it has none. @throws invalid `badDockerfile` */
export function readArg(word: string): { readonly name: string; readonly value: string | null } {
  const at = word.indexOf('=')
  if (at === 0) throw dockerfileError('ARG names can not be blank')
  return at < 0 ? { name: word, value: null } : { name: word.slice(0, at), value: word.slice(at + 1) }
}

/** Splits the arguments of COPY or ADD, whose last one is the destination. `more` counts sources that are no words. */
export function readCopyWords(
  command: string,
  words: readonly string[],
  more = 0,
): { readonly sources: readonly string[]; readonly destination: string } {
  const destination = words.at(-1)
  if (destination === undefined || words.length + more < 2)
    throw dockerfileError(
      `${command} requires at least two arguments, but only one was provided. Destination could not be determined`,
    )
  return { sources: words.slice(0, -1), destination }
}

/** The arguments of FROM. */
export interface FromWords {
  readonly image: string
  /** The stage's name in lower case; "" if it only has a number. */
  readonly name: string
  /** The name as it is written. */
  readonly writtenName: string
  /** The word between image and name as it is written. */
  readonly writtenAs: string
}

/** Reads `IMAGE` or `IMAGE AS NAME`. @throws invalid `badDockerfile` */
export function readFromWords(rest: string): FromWords {
  const words = splitOnWhitespace(rest)
  const [image = '', writtenAs = '', writtenName = ''] = words
  if (words.length !== 1 && !(words.length === 3 && writtenAs.toLowerCase() === 'as'))
    throw dockerfileError('FROM requires either one or three arguments')
  const name = writtenName.toLowerCase()
  if (name !== '' && !/^[a-z][a-z0-9-_.]*$/.test(name))
    throw dockerfileError(
      `invalid name for build stage: ${goQuote(writtenName)}, name can't start with a number or contain symbols`,
    )
  return { image, name, writtenName, writtenAs }
}
