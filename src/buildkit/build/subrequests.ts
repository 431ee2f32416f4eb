import type {
  BuildFile,
  BuildWarning,
  Frontend,
  FrontendOptions,
  FrontendSources,
  Outline,
  SourceError,
  SourceRange,
} from '../../build/index.js'
import { ShoalError, unimplemented } from '../../common/index.js'

/** Values of `requestid`: frontend subrequests, which inspect a build file instead of building it. */
const SUBREQUESTS = [
  ['frontend.lint', 'Lint Dockerfile', 'result.json'],
  ['frontend.outline', 'Outline of a target: its arguments', 'result.json'],
  ['frontend.targets', 'List of targets', 'result.json'],
  ['frontend.subrequests.describe', 'List of these requests', 'result.json'],
] as const

/** The version of the response format. */
const VERSION = '1.0.0'

/** Handles a subrequest. Returns its result as JSON and as text, by file name. @throws unimplemented `request` */
export async function handleSubrequest(
  id: string,
  frontend: Frontend,
  build: { readonly file: BuildFile; readonly options: FrontendOptions; readonly sources: FrontendSources },
): Promise<Record<string, Uint8Array>> {
  const { file, options, sources } = build
  const respond = (document: object, text: string, more: Record<string, string> = {}): Record<string, Uint8Array> =>
    Object.fromEntries(
      Object.entries({
        'result.json': JSON.stringify(document, null, 2),
        'result.txt': text,
        version: VERSION,
        ...more,
      }).map(([name, value]) => [name, Buffer.from(value)]),
    )
  switch (id) {
    case 'frontend.lint': {
      const found = await check(frontend.check(file, options, sources))
      return respond(lintDocument(found, file), lintText(found, file), {
        'result.statuscode': found.error || found.warnings.length > 0 ? '1' : '0',
      })
    }
    case 'frontend.outline': {
      const outline = await frontend.outline(file, options, sources)
      return respond(outlineDocument(outline, file), outlineText(outline))
    }
    case 'frontend.targets': {
      const targets = frontend.targets(file)
      const entries = targets.map(({ isDefault, range, ...t }) => ({
        ...withoutEmpty(t),
        ...(isDefault ? { default: true } : {}),
        location: locationOf([range]),
      }))
      return respond(
        { targets: entries, sources: [Buffer.from(file.text).toString('base64')] },
        table([
          ['TARGET', 'DESCRIPTION'],
          ...targets.map((t) => [[t.name, t.isDefault ? '(default)' : ''].filter(Boolean).join(' '), t.description]),
        ]),
      )
    }
    case 'frontend.subrequests.describe':
      return respond(
        SUBREQUESTS.map(([name, description, metadata]) => ({
          name,
          version: VERSION,
          type: 'rpc',
          description,
          metadata: [{ name: metadata }, { name: 'result.txt' }],
        })),
        table([['NAME', 'VERSION', 'DESCRIPTION'], ...SUBREQUESTS.map(([name, text]) => [name, VERSION, text])]),
      )
    default:
      throw unimplemented(
        'request',
        `unknown request "${id}": supported requests are ${SUBREQUESTS.map((r) => r[0]).join(', ')}`,
      )
  }
}

interface Checked {
  readonly warnings: readonly BuildWarning[]
  /** Why the file cannot be built; null if it can. */
  readonly error: { readonly message: string; readonly ranges: readonly SourceRange[] } | null
}

async function check(checking: Promise<readonly BuildWarning[]>): Promise<Checked> {
  try {
    return { warnings: await checking, error: null }
  } catch (caught) {
    const { kind, message, fields } = ShoalError.from(caught)
    if (kind === 'cancelled') throw caught
    const { source, warnings = [] } = fields as { source?: SourceError; warnings?: BuildWarning[] }
    return { warnings, error: { message, ranges: source?.ranges ?? [] } }
  }
}

const locationOf = (ranges: readonly SourceRange[]): object => ({
  ranges: ranges.map(({ start, end }) => ({ start: { line: start }, end: { line: end } })),
})

/** Leaves out empty texts. */
const withoutEmpty = (members: Readonly<Record<string, string>>): object =>
  Object.fromEntries(Object.entries(members).filter(([, text]) => text !== ''))

const lintDocument = ({ warnings, error }: Checked, file: BuildFile): object => ({
  warnings: warnings.map((w) => ({
    ruleName: w.rule,
    description: w.description,
    url: w.url,
    detail: w.text,
    location: locationOf(w.ranges),
  })),
  sources: [{ filename: file.name, language: 'Dockerfile', data: Buffer.from(file.text).toString('base64') }],
  ...(error ? { buildError: { message: error.message, location: locationOf(error.ranges) } } : {}),
})

function lintText({ warnings, error }: Checked, file: BuildFile): string {
  if (warnings.length === 0 && !error) return 'Check complete, no warnings found.\n'
  const lines = file.text.split('\n')
  const withLocation = (text: string, [range]: readonly SourceRange[]): string => {
    if (!range) return `${text}\n`
    const excerpt = lines
      .slice(range.start - 1, range.end)
      .map((line, i) => `${String(range.start + i).padStart(4)} | >>> ${line}\n`)
    const rule = '--------------------\n'
    return `${text}\n${file.name}:${range.start}\n${rule}${excerpt.join('')}${rule}`
  }
  const entries = warnings.map(
    (w) => `\nWARNING: ${w.rule}${w.url ? ` - ${w.url}` : ''}\n${withLocation(w.text, w.ranges)}`,
  )
  if (error) entries.push(`\nERROR: ${withLocation(error.message, error.ranges)}`)
  return entries.join('')
}

const outlineDocument = ({ target, args, secrets, ssh }: Outline, file: BuildFile): object => {
  const needs = (all: Outline['secrets']): object[] =>
    all.map((s) => ({ name: s.name, ...(s.isRequired ? { required: true } : {}), location: locationOf([s.range]) }))
  return {
    ...withoutEmpty(target),
    args: args.map(({ range, name, ...a }) => ({ name, ...withoutEmpty(a), location: locationOf([range]) })),
    secrets: needs(secrets),
    ssh: needs(ssh),
    sources: [Buffer.from(file.text).toString('base64')],
  }
}

function outlineText({ target, args, secrets, ssh }: Outline): string {
  const parts: string[] = []
  if (target.name || target.description) {
    const rows = [
      ['TARGET:', target.name || '(default)'],
      ...(target.description ? [['DESCRIPTION:', target.description]] : []),
    ]
    parts.push(table(rows, 1))
  }
  if (args.length > 0)
    parts.push(table([['BUILD ARG', 'VALUE', 'DESCRIPTION'], ...args.map((a) => [a.name, a.value, a.description])]))
  for (const [title, all] of [
    ['SECRET', secrets],
    ['SSH', ssh],
  ] as const)
    if (all.length > 0)
      parts.push(table([[title, 'REQUIRED'], ...all.map((s) => [s.name, s.isRequired ? 'true' : ''])]))
  return parts.join('\n')
}

function table(rows: readonly (readonly string[])[], gap = 3): string {
  const widths = rows[0]!.map((_, i) => Math.max(...rows.map((row) => (row[i] ?? '').length)))
  return rows
    .map(
      (row) =>
        `${row
          .map((cell, i) => cell.padEnd(widths[i]!))
          .join(' '.repeat(gap))
          .trimEnd()}\n`,
    )
    .join('')
}
