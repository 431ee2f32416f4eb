// Go templates as Swarm has them in service specs, secrets and configs.
import { isUtf8 } from 'node:buffer'
import { invalid } from '../errors.js'
import {
  BUILTINS,
  type Environment,
  execute,
  joinValues,
  parse,
  show,
  TemplateError,
  type TemplateFunction,
  type Tree,
} from '../go-template/index.js'

/** What a template can read: a string, or a record with fields. */
export type TemplateValue = string | boolean | number | { readonly [key: string]: TemplateValue } | undefined

/** The functions that only secrets and configs have. Each takes a name. */
export type PayloadFunctions = Readonly<Record<'env' | 'secret' | 'config', (name: unknown) => string>>

type Functions = Environment['functions']

const FUNCTIONS: Readonly<Record<string, TemplateFunction>> = {
  ...BUILTINS,
  // Unlike the `join` of --format, it takes the separator first, and then the strings themselves.
  join: (separator, ...strings) => joinValues(strings, separator),
}

/** The leader executes the templates of a spec at every update, so they get few steps. */
const SPEC_LIMITS = { maxBytes: 1024 * 1024, maxSteps: 20_000 }
/** The size is that of secrets themselves. */
const PAYLOAD_LIMITS = { maxBytes: 500 * 1024, maxSteps: 1_000_000 }

/**
 * Expands a value of a service's spec. A missing label is empty, but an unknown field is an error.
 *
 * @throws invalid `badTemplate`
 */
export const expandTemplate = (text: string, values: TemplateValue, functions: Functions = {}): string =>
  expandSpecValue(text, values, { ...SPEC_LIMITS, functions: { ...FUNCTIONS, ...functions } })

/** Throws if `expandTemplate` could fail with these values, whichever way the conditions go. */
export function checkTemplate(text: string, values: TemplateValue): void {
  expandSpecValue(text, values, { ...SPEC_LIMITS, functions: FUNCTIONS, takesAllBranches: true })
}

function expandSpecValue(text: string, values: TemplateValue, options: Omit<Environment, 'field'>): string {
  if (!text.includes('{{')) return text
  const subject = `template ${JSON.stringify(text.length > 80 ? `${text.slice(0, 80)}…` : text)}`
  return explaining(subject, text, () =>
    execute(parseWith(text, options.functions), values, { ...options, field: fieldReader() }),
  )
}

/**
 * Expands the data of a secret or config. Errors name `subject` and a line, and do not quote the template.
 *
 * @throws invalid `badTemplate`
 */
export function expandPayload(subject: string, data: Uint8Array, values: TemplateValue, own: PayloadFunctions): Buffer {
  const text = decodePayload(data)
  const functions = { ...FUNCTIONS, ...own }
  const environment = { ...PAYLOAD_LIMITS, functions, field: fieldReader() }
  return encodePayload(explaining(subject, text, () => execute(parseWith(text, functions), values, environment)))
}

/** Checks the syntax of a secret or config that is a template. @throws invalid `badTemplate` */
export function checkPayloadSyntax(subject: string, data: Uint8Array): void {
  if ((data[0] === 0xff && data[1] === 0xfe) || (data[0] === 0xfe && data[1] === 0xff))
    throw invalid('badTemplate', `${subject}: it is encoded in UTF-16: save the file as UTF-8`)
  const text = decodePayload(data)
  explaining(subject, text, () => parseWith(text, { ...FUNCTIONS, env: show, secret: show, config: show }))
}

/**
 * The data as a string. If it is not UTF-8, each byte above 127 becomes a lone surrogate, which `encodePayload` turns
 * back into that byte. So files in other encodings and binary secrets pass through a template unchanged.
 */
export function decodePayload(data: Uint8Array): string {
  if (isUtf8(data)) return Buffer.from(data).toString('utf8')
  return Buffer.from(data)
    .toString('latin1')
    .replace(/[\x80-\xff]/g, (c) => String.fromCharCode(0xdc00 + c.charCodeAt(0)))
}

// Latin-1 keeps the low byte of each character.
const encodePayload = (text: string): Buffer =>
  Buffer.concat(text.split(/([\udc80-\udcff]+)/u).map((part, i) => Buffer.from(part, i % 2 ? 'latin1' : 'utf8')))

const parseWith = (text: string, functions: Functions): Tree =>
  parse(text, (name) => {
    if (!Object.hasOwn(functions, name)) throw new TemplateError(`there is no function "${name}"`)
  })

function explaining<T>(subject: string, text: string, run: () => T): T {
  try {
    return run()
  } catch (e) {
    if (!(e instanceof TemplateError)) throw e
    const line = text.includes('\n') && e.line > 0 ? `line ${e.line}: ` : ''
    throw invalid('badTemplate', `${subject}: ${line}${e.message}`)
  }
}

function fieldReader(): Environment['field'] {
  /** The maps of labels that were read. Only they may lack a key. */
  const labels = new Set<unknown>()
  return (receiver, path, index) => {
    const name = path[index]!
    if (typeof receiver === 'object' && receiver !== null && Object.hasOwn(receiver, name)) {
      const value = (receiver as Record<string, unknown>)[name]
      if (name === 'Labels' && typeof value === 'object') labels.add(value)
      return value
    }
    if (labels.has(receiver)) return ''
    throw new TemplateError(`there is no .${path.slice(0, index + 1).join('.')}`)
  }
}
