import type { HealthcheckConfig } from '../../engine/index.js'
import {
  atLeastOne,
  type CommandLine,
  type CommonInstruction,
  type CommonStatement,
  checkPairs,
  commandLineOf,
  type Pair,
  readArg,
  readCommonInstruction,
  readCopyWords,
  readFromWords,
  readPairs,
  unknownInstruction,
} from './common-instructions.js'
import { Flags } from './flags.js'
import { readHealthcheck } from './healthcheck.js'
import { trim } from './lines.js'
import { jsonList, nameAndRest, quotedWords, splitCommand, splitOnWhitespace } from './words.js'

interface InstructionBase {
  /** The instruction as the file has it. It is printed with its step. */
  readonly code: string
}

/** COPY or ADD. */
export type CopyInstruction = InstructionBase & {
  readonly kind: 'add' | 'copy'
  readonly sources: readonly string[]
  readonly destination: string
  readonly chown: string
  /** The names of flags that the classic builder does not support. */
  readonly buildKitFlags: readonly string[]
  /** A stage or an image; "" for the context. */
  readonly from: string
}

/** ARG. */
export type ArgInstruction = InstructionBase & {
  readonly kind: 'arg'
  readonly args: readonly { readonly name: string; readonly value: string | null }[]
}

/** Any instruction but FROM, as the classic builder knows it. */
export type Instruction =
  | CommonInstruction<InstructionBase>
  | CopyInstruction
  | ArgInstruction
  | (InstructionBase & { readonly kind: 'run'; readonly line: CommandLine; readonly flags: readonly string[] })
  | (InstructionBase & { readonly kind: 'env'; readonly pairs: readonly Pair[] })
  /** `isLiteral`: it came with the request, and has no variables. */
  | (InstructionBase & { readonly kind: 'label'; readonly pairs: readonly Pair[]; readonly isLiteral: boolean })
  | (InstructionBase & { readonly kind: 'healthcheck'; readonly health: HealthcheckConfig })

/** FROM. */
export interface From extends InstructionBase {
  readonly kind: 'from'
  readonly image: string
  /** In lower case; "" if the stage only has a number. */
  readonly name: string
  readonly platform: string
}

/** Flags of COPY and ADD that only BuildKit knows. */
const BUILDKIT_FLAGS = { chmod: 'text', link: 'switch' } as const
const COPY_FLAGS = { chown: 'text', from: 'text', ...BUILDKIT_FLAGS } as const
const ADD_FLAGS = { chown: 'text', ...BUILDKIT_FLAGS, 'keep-git-dir': 'switch', checksum: 'text' } as const
const RUN_FLAGS = { mount: 'list', network: 'text', security: 'text' } as const

/**
 * A line split by the rules that apply to every instruction. Mistakes that are found here are reported for the whole
 * file, before those in the meaning of an instruction.
 */
export interface Statement extends CommonStatement {
  readonly flags: readonly string[]
  readonly list: string[] | null
  /** The pairs of ENV and LABEL. */
  readonly pairs: readonly Pair[]
}

const TAKES_LIST = ['add', 'cmd', 'copy', 'entrypoint', 'run', 'shell', 'volume']

/** Splits a line. @throws invalid `badDockerfile` */
export function readStatement(line: string, escapeWith: string): Statement {
  const { command, flags, rest } = splitCommand(line)
  if (command === 'onbuild' && rest !== '') readStatement(rest, escapeWith)
  const health = command === 'healthcheck' ? nameAndRest(rest) : null
  return {
    command,
    flags,
    rest,
    code: trim(line),
    list: TAKES_LIST.includes(command) ? jsonList(rest) : health ? jsonList(health[1]) : null,
    pairs: command === 'env' || command === 'label' ? readPairs(rest, command.toUpperCase(), escapeWith) : [],
  }
}

/**
 * The meaning of a statement.
 *
 * @throws invalid `badDockerfile`, without the line's number
 */
export function readInstruction(s: Statement, escapeWith: string): Instruction | From {
  const { command, code, rest, list } = s
  const NAME = command.toUpperCase()
  const refuseFlags = (): void => {
    // The classic builder ignores flags of STOPSIGNAL.
    if (command !== 'stopsignal') Flags.read(s.flags, {})
  }
  const plain = readCommonInstruction(s, { code }, refuseFlags)
  if (plain) return plain
  switch (command) {
    case 'add':
    case 'copy': {
      const words = readCopyWords(NAME, list ?? splitOnWhitespace(rest))
      const flags = Flags.read(s.flags, command === 'copy' ? COPY_FLAGS : ADD_FLAGS)
      return {
        kind: command,
        code,
        ...words,
        chown: flags.text('chown'),
        buildKitFlags: flags.names.filter((name) => name !== 'chown' && name !== 'from'),
        from: flags.text('from'),
      }
    }
    case 'arg': {
      const args = quotedWords(rest, escapeWith)
      if (args.length === 0) throw atLeastOne(NAME)
      return { kind: 'arg', code, args: args.map(readArg) }
    }
    case 'run':
      return { kind: 'run', code, line: commandLineOf(s), flags: Flags.read(s.flags, RUN_FLAGS).names }
    case 'env':
    case 'label':
      refuseFlags()
      checkPairs(NAME, s.pairs)
      return { kind: command, code, pairs: s.pairs, isLiteral: false }
    case 'from': {
      const { image, name } = readFromWords(rest)
      return { kind: 'from', code, image, name, platform: Flags.read(s.flags, { platform: 'text' }).text('platform') }
    }
    case 'healthcheck': {
      const health = readHealthcheck(s)
      return { kind: 'healthcheck', code, health }
    }
    default:
      throw unknownInstruction(splitOnWhitespace(code)[0]!)
  }
}
