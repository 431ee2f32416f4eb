// Go templates as docker's `--format` and log tags have them: with docker's functions, over the objects of the API.

import { stringifyJson } from './exact-json.js'
import {
  BUILTINS,
  checkLength,
  type Environment,
  execute,
  joinValues,
  parse,
  show,
  TemplateError,
  type TemplateFunction,
} from './go-template/index.js'

export { show, TemplateError }

/** Prints a value by a template. @throws TemplateError */
export type Template = (value: unknown) => string

/** Marks rows of tables. They know all their columns, so that a wrong name is an error. */
export const ROW = Symbol('row')

const LIMITS = { maxBytes: 64 * 1024 * 1024, maxSteps: 5_000_000 }

/**
 * Compiles a template. The message of a TemplateError begins as docker's does. With `strict` it is an error to read a
 * field of one that does not exist.
 */
export function compile(text: string, { strict = false } = {}): Template {
  try {
    const tree = parse(text, (name) => {
      if (!Object.hasOwn(FUNCTIONS, name)) throw new TemplateError(`function "${name}" not defined`)
    })
    const environment: Environment = { ...LIMITS, functions: FUNCTIONS, field: fieldReader(strict) }
    return (value) => execute(tree, value, environment)
  } catch (e) {
    throw e instanceof TemplateError ? new TemplateError(`template parsing error: ${e.message}`) : e
  }
}

const fieldReader =
  (strict: boolean): Environment['field'] =>
  (receiver, path, index) => {
    const name = path[index]!
    if (strict && index > 0 && (receiver === null || receiver === undefined))
      throw new TemplateError(
        `template parsing error: template: :1: executing "" at <.${path.join('.')}>: map has no entry for key ${stringifyJson(path[index - 1])}`,
      )
    if (typeof receiver !== 'object' || receiver === null) return undefined
    // A field is also found by its name in Go's structures: {{.ID}} is "Id" in the API.
    const keys = Object.hasOwn(receiver, name)
      ? [name]
      : Object.keys(receiver).filter((k) => k.toLowerCase() === name.toLowerCase())
    if (keys.length === 1) return (receiver as Record<string, unknown>)[keys[0]!]
    if (ROW in receiver) throw new TemplateError(`template: :1: can't evaluate field ${name} in type docker row`)
    return undefined
  }

function spaces(count: unknown): string {
  checkLength(Number(count))
  return ' '.repeat(Math.max(Number(count), 0))
}

const FUNCTIONS: Readonly<Record<string, TemplateFunction>> = {
  ...BUILTINS,
  json: (v) => stringifyJson(v ?? null, (_key, x: unknown) => (typeof x === 'function' ? x() : x)),
  join: (list, separator) => joinValues(Object.values(typeof list === 'string' ? [list] : (list ?? [])), separator),
  split: (text, separator) => show(text).split(show(separator)),
  upper: (v) => show(v).toUpperCase(),
  lower: (v) => show(v).toLowerCase(),
  title: (v) => show(v).replace(/\b[a-z]/g, (c) => c.toUpperCase()),
  pad: (text, left, right) => spaces(left) + show(text) + spaces(right),
  truncate: (text, length) => show(text).slice(0, Number(length)),
}
