import { InvalidArgumentError } from 'commander'
import { commaFields } from '../common/comma-fields.js'
import { parseNonNegativeDuration } from '../common/duration.js'
import { stringifyJson } from '../common/exact-json.js'
import { Exit } from '../common/exit.js'
import { printableJson } from '../common/printable.js'
import { parseSize } from '../common/size.js'
import type { Api } from './api.js'
import { Command } from './flags.js'
import { fitTable, type Narrowing } from './format/fit.js'
import { formatList, LABELS, type ListFormat, type Row } from './format/table.js'
import { compile } from './format/template.js'
import { type OutputMode, templateMode } from './output.js'
import { readLine } from './stdin.js'

export { jsonObjects } from '../common/api/engine-client.js'
export { Exit, readLine }

/** The context of every command: a lazily created API client, and the output streams. */
export interface Cli {
  api(): Promise<Api>
  out(text: string, mode?: OutputMode): void
  err(text: string, mode?: OutputMode): void
}

/** Collects the values of a flag that can be given several times. */
export const collect = (v: string, all: string[] = []): string[] => [...all, v]

/** The same for a flag that also takes several values with commas between them. */
export const collectList = (v: string, all: string[] = []): string[] => [...all, ...commaFields(v)]

/** The same for values that `parse` reads. What it throws is reported as an invalid flag value. */
export const collectAs =
  <T>(parse: (text: string) => T) =>
  (text: string, all: T[] = []): T[] => {
    try {
      return [...all, parse(text)]
    } catch (e) {
      throw new InvalidArgumentError((e as Error).message)
    }
  }

const number =
  (parser: string, allowed: RegExp) =>
  (v: string): number => {
    if (!allowed.test(v))
      throw new InvalidArgumentError(`strconv.${parser}: parsing ${JSON.stringify(v)}: invalid syntax`)
    return Number(v)
  }

/** Reads the value of a flag as a whole number. The error is the one of Go's parser, as with docker. */
export const whole = number('ParseInt', /^[+-]?\d+$/)
export const unsigned = number('ParseUint', /^\d+$/)
export const decimal = number('ParseFloat', /^[+-]?(\d+(\.\d*)?|\.\d+)$/)

/** A number of CPUs, which may be a fraction. */
export function cpus(v: string): number {
  if (!/^\d*\.?\d+$/.test(v)) throw new InvalidArgumentError(`failed to parse ${v} as a rational number`)
  return Number(v)
}

/** A size in bytes. */
export function size(v: string): number {
  const n = parseSize(v)
  if (n === null) throw new InvalidArgumentError(`invalid size: '${v}'`)
  return n
}

/** A size in bytes, or -1 for no limit. */
export const sizeOrUnlimited = (v: string): number => (v === '-1' ? -1 : size(v))

/** A duration in nanoseconds. */
export function duration(v: string): number {
  const n = parseNonNegativeDuration(v)
  if (n === null) throw new InvalidArgumentError(`time: invalid duration "${v}"`)
  return n
}

/** A whole number of seconds, or a duration with a unit, which is rounded up to seconds. */
export function seconds(v: string): number {
  if (/^\+?\d+$/.test(v)) return Number(v)
  const n = parseNonNegativeDuration(v)
  if (n === null) throw new InvalidArgumentError('give a whole number of seconds, or a duration such as 90s or 5m')
  return Math.ceil(n / 1e9)
}

/** As `seconds`, for the flags that also take a negative whole number, as Compose's do. */
export const signedSeconds = (v: string): number => (/^-\d+$/.test(v) ? Number(v) : seconds(v))

/** Parses one --filter NAME=VALUE. */
export function filterFlag(v: string, all: string[] = []): string[] {
  if (!v.includes('=')) throw new InvalidArgumentError('bad format of filter (expected name=value)')
  return [...all, v]
}

/** Filters as the API takes them: "--filter a=b --filter a=c" becomes {a: ["b", "c"]}. */
export function filters(all: readonly string[] | undefined): Record<string, string[]> | undefined {
  if (!all || all.length === 0) return undefined
  const out: Record<string, string[]> = {}
  for (const f of all) {
    const i = f.indexOf('=')
    const key = f.slice(0, i).trim().toLowerCase()
    out[key] = [...(out[key] ?? []), f.slice(i + 1).trim()]
  }
  return out
}

/** Asks for confirmation. Any answer but yes ends the command. */
export async function confirm(cli: Cli, force: boolean | undefined, warning: string): Promise<void> {
  if (force) return
  cli.out(`${warning}\nAre you sure you want to continue? [y/N] `)
  const answer = (await readLine()).trim().toLowerCase()
  if (answer !== 'y' && answer !== 'yes') throw new Exit(0)
}

/** A map from texts such as "a=b"; "a" alone has the value "". */
export function pairs(all: readonly string[] | undefined): Record<string, string> {
  return Object.fromEntries(
    (all ?? []).map((p) => (p.includes('=') ? [p.slice(0, p.indexOf('=')), p.slice(p.indexOf('=') + 1)] : [p, ''])),
  )
}

/**
 * Environment variables for the API. KEY without a value gets the caller's value; if there is none it is sent as KEY
 * alone.
 */
export function environment(all: readonly string[] | undefined): string[] {
  return (all ?? []).flatMap((e) =>
    e.includes('=') ? [e] : process.env[e] !== undefined ? [`${e}=${process.env[e]}`] : [e],
  )
}

/** The flags of a command that prints a list. */
export interface ListFlags {
  readonly format?: string
  readonly quiet?: boolean
  readonly filter?: string[]
  readonly trunc?: boolean
}

/** Adds the flags that all lists have. */
export function listFlags(c: Command): Command {
  return c
    .option('-f, --filter <filter>', 'filter output based on conditions provided', filterFlag)
    .option('--format <format>', "format output: 'table', 'table TEMPLATE', 'json' or a Go template", '')
    .option('-q, --quiet', 'only display IDs')
}

/** A row's Labels column, and the map in which {{.Label "key"}} looks. */
export function labels(all: Record<string, string> | null | undefined): Row {
  const text = Object.entries(all ?? {})
    .map(([k, v]) => `${k}=${v}`)
    .sort()
    .join(',')
  return { Labels: text, [LABELS]: all ?? {} }
}

/**
 * The terminal's width if a list is printed there as its default table; otherwise 0. Pipes, `--format`, `--quiet` and
 * `--no-trunc` get what docker prints.
 */
export const tableWidth = (flags: ListFlags): number =>
  process.stdout.isTTY && !flags.format && !flags.quiet && flags.trunc !== false ? process.stdout.columns : 0

/** Prints rows in the format that the user's flags ask for. With `narrowing`, a table is fitted to the terminal. */
export function printList(
  cli: Cli,
  rows: readonly Row[],
  f: Omit<ListFormat, 'format' | 'quiet'> & { readonly narrowing?: Narrowing },
  flags: ListFlags,
): void {
  const width = tableWidth(flags)
  const fitted = f.narrowing && width > 0 ? fitTable(rows, f, f.narrowing, width) : null
  const { format = '', quiet = false } = flags
  cli.out(fitted ?? formatList(rows, { ...f, format, quiet }), templateMode(format))
}

/**
 * Prints several objects as one JSON list, or with a template one per line. What is missing is reported at the end,
 * with status 1.
 */
export async function inspectAll(
  cli: Cli,
  references: readonly string[],
  get: (reference: string) => Promise<unknown>,
  format: string | undefined | ((found: object) => string),
): Promise<void> {
  const found: unknown[] = []
  const missing: string[] = []
  for (const r of references) {
    try {
      found.push(await get(r))
    } catch (e) {
      missing.push((e as Error).message)
    }
  }
  if (typeof format === 'function') cli.out(found.map((f) => format(printableJson(f as object))).join(''))
  else if (!format || format === 'json')
    cli.out(`${format === 'json' ? stringifyJson(found) : stringifyJson(found, null, 4)}\n`, 'data')
  else {
    const template = compile(format, { strict: true })
    for (const f of found) {
      try {
        cli.out(`${template(f)}\n`, templateMode(format))
      } catch (e) {
        cli.out('\n')
        throw e
      }
    }
  }
  if (missing.length > 0) throw new Exit(1, missing.join('\n'))
}

/**
 * Makes one call for each reference. Prints the references for which it worked, and reports the other errors at the
 * end.
 */
export async function forEach(
  cli: Cli,
  references: readonly string[],
  act: (reference: string) => Promise<unknown>,
): Promise<void> {
  const failures: string[] = []
  for (const r of references) {
    try {
      // With 'missing' nothing was done, which is no failure; the name is not printed.
      if ((await act(r)) !== 'missing') cli.out(`${r}\n`)
    } catch (e) {
      failures.push((e as Error).message)
    }
  }
  if (failures.length > 0) throw new Exit(1, failures.join('\n'))
}

export { Command }
