import {
  atLeastOne,
  type CommandLine,
  checkPairs,
  commandLineOf,
  readArg,
  readCommonInstruction,
  readCopyWords,
  readFromWords,
  unknownInstruction,
} from '../dockerfile/common-instructions.js'
import { Flags } from '../dockerfile/flags.js'
import { readHealthcheck } from '../dockerfile/healthcheck.js'
import { trim } from '../dockerfile/lines.js'
import { quotedWords, splitOnWhitespace } from '../dockerfile/words.js'
import { splitMarks, withoutTabs } from './heredoc.js'
import type {
  ArgDefinition,
  ArgInstruction,
  CopyInstruction,
  From,
  Instruction,
  RunInstruction,
} from './instructions.js'
import { dockerfileError } from './source-error.js'
import type { Statement } from './statements.js'

/**
 * The meaning of a statement.
 *
 * @throws invalid `badDockerfile`, without a location
 */
export function readInstruction(s: Statement, escapeWith: string): Instruction | From {
  const { command, rest, code, written, range, comments } = s
  const base = { code, written, range, comments }
  const NAME = command.toUpperCase()
  const refuseFlags = (): void => void Flags.read(s.flags, {})
  const plain = readCommonInstruction(s, base, refuseFlags)
  if (plain) return plain.kind === 'onbuild' ? { ...plain, trigger: plain.trigger + heredocsOf(s) } : plain
  switch (command) {
    case 'add':
    case 'copy':
      return readCopy(s, command)
    case 'arg':
      return readArgs(s, quotedWords(rest, escapeWith))
    case 'run':
      return readRun(s, commandLineOf(s))
    case 'env':
    case 'label': {
      refuseFlags()
      checkPairs(NAME, s.pairs)
      const isLegacy = !(quotedWords(rest, escapeWith)[0] ?? '').includes('=')
      return { ...base, kind: command, pairs: s.pairs, isLegacy }
    }
    case 'from':
      return readFrom(s)
    case 'healthcheck':
      return { ...base, kind: 'healthcheck', health: readHealthcheck(s) }
    default:
      throw unknownInstruction(written)
  }
}

const heredocsOf = (s: Statement): string => s.heredocs.map((h) => `\n${h.content}${h.name}`).join('')

function readCopy(s: Statement, kind: 'add' | 'copy'): CopyInstruction {
  const NAME = kind.toUpperCase()
  const plain = s.heredocs.length > 0 ? splitMarks(s.rest).rest : s.rest
  // If its last word is a heredoc, the text ends with the blank before that.
  if (s.heredocs.length > 0 && /\s$/.test(plain))
    throw dockerfileError(`${NAME} cannot accept a heredoc as a destination`)
  const words = readCopyWords(NAME, s.list ?? splitOnWhitespace(trim(plain)), s.heredocs.length)
  const common = { chown: 'text', chmod: 'text', link: 'switch', exclude: 'list' } as const
  const flags = Flags.read(
    s.flags,
    kind === 'add'
      ? { ...common, 'keep-git-dir': 'switch', checksum: 'text', unpack: 'switch' }
      : { ...common, from: 'text', parents: 'switch' },
  )
  return {
    ...{ code: s.code, written: s.written, range: s.range, comments: s.comments },
    kind,
    ...words,
    contents: s.heredocs.map((h) => (h.stripsTabs ? { ...h, content: withoutTabs(h.content) } : h)),
    from: flags.text('from'),
    chown: flags.text('chown'),
    chmod: flags.text('chmod'),
    isLink: flags.switch('link') ?? false,
    keepsParents: flags.switch('parents') ?? false,
    exclude: flags.list('exclude'),
    checksum: flags.text('checksum'),
    keepsGitDir: flags.switch('keep-git-dir'),
    unpacks: flags.switch('unpack'),
  }
}

function readRun(s: Statement, line: CommandLine): RunInstruction {
  const flags = Flags.read(s.flags, { mount: 'list', network: 'text', security: 'text', device: 'list' })
  const network = flags.list('network')[0] ?? 'default'
  if (network !== 'default' && network !== 'none' && network !== 'host')
    throw dockerfileError(`invalid network mode "${network}"`)
  const security = flags.list('security')[0] ?? 'sandbox'
  if (security === 'insecure')
    throw dockerfileError('RUN --security=insecure is not allowed: privileged build commands are not supported')
  if (security !== 'sandbox') throw dockerfileError(`security "${security}" is not valid`)
  if (flags.list('device').length > 0)
    throw dockerfileError('RUN --device is not supported: builds have no access to host devices')
  const { code, written, range, comments, heredocs } = s
  return { ...{ code, written, range, comments }, kind: 'run', line, heredocs, mounts: flags.list('mount'), network }
}

/** The description of a name in the comments above it: "# NAME description". */
const describe = (comments: readonly string[], name: string): string =>
  name === '' ? '' : (comments.find((c) => c.startsWith(`${name} `))?.slice(name.length + 1) ?? '')

function readArgs(s: Statement, words: readonly string[]): ArgInstruction {
  if (words.length === 0) throw atLeastOne('ARG')
  const args = words.map(readArg).map((arg): ArgDefinition => ({ ...arg, description: describe(s.comments, arg.name) }))
  return { code: s.code, written: s.written, range: s.range, comments: s.comments, kind: 'arg', args }
}

function readFrom(s: Statement): From {
  const { code, written, range, comments } = s
  const words = readFromWords(s.rest)
  const platform = Flags.read(s.flags, { platform: 'text' }).text('platform')
  return {
    kind: 'from',
    code,
    written,
    range,
    comments,
    ...words,
    platform,
    description: describe(comments, words.name),
  }
}
