import { lookup } from 'node:dns/promises'
import { invalid, parseSize as parseBytes, ShoalError } from '../../common/index.js'
import type { ShimForward } from '../../runtime/index.js'
import type { Container } from '../container/container.js'
import { expandTag } from './tag.js'

/** The options of a log driver, as `--log-opt` gives them. */
export type Options = Readonly<Record<string, string>>

/** A driver whose lines go to a log server. */
export interface ForwardingDriver {
  /** The driver's own options, beside those that all drivers have. */
  readonly options: readonly string[]
  /** Validates the options. Host-dependent checks happen at container start. @throws invalid, with Docker's messages */
  check(options: Options): void
  forward(container: Container, options: Options, more: ForwardContext): Promise<ShimForward>
}

/** What a driver needs to know of the container and of this host. */
export interface ForwardContext {
  readonly nativeDir: string
  readonly tag: string
  readonly bufferBytes: number
}

/** @throws invalid */
export function refuse(message: string, fields: Record<string, unknown> = {}): never {
  throw invalid('invalidLogOption', message, fields)
}

/** Reads a size such as "10m", in bytes. @throws invalid `invalidSize` */
export function parseSize(text: string): number {
  const bytes = parseBytes(text.trim())
  if (bytes === null) throw invalid('invalidSize', `invalid size: '${text}'`, { size: text })
  return bytes
}

/** Reads a boolean as Go does; null if the option is not given. */
export function parseFlag(name: string, options: Options): boolean | null {
  const text = options[name]
  if (!text) return null
  if (!/^(1|0|t|f|true|false)$/i.test(text)) refuse(`log opt ${name}: "${text}" is neither true nor false`)
  return /^(1|t|true)$/i.test(text)
}

/** Parses an integer within limits; `fallback` if the option is not given. */
export function parseInteger(
  name: string,
  options: Options,
  fallback: number,
  [min, max]: readonly [number, number],
): number {
  const text = options[name]
  if (!text) return fallback
  const value = /^-?\d+$/.test(text) ? Number(text) : Number.NaN
  if (!(value >= min && value <= max)) refuse(`log opt ${name}: "${text}": use a whole number from ${min} to ${max}`)
  return value
}

/** The address of a log server, in the form that the shim takes. */
export interface ServerAddress extends Pick<ShimForward, 'network' | 'address' | 'port'> {
  readonly isTls: boolean
}

/** Splits HOST[:PORT]; null if the text has another form. */
export function splitServer(text: string, port: number): { readonly address: string; readonly port: number } | null {
  const host = /^(?:\[([^\]]+)\]|([^:/]+))(?::(\d+))?\/?$/.exec(text)
  const own = host?.[3] === undefined ? port : Number(host[3])
  return host && own >= 1 && own <= 65535 ? { address: host[1] ?? host[2]!, port: own } : null
}

/** The address of a name, since the shim cannot resolve names. */
export async function resolveHost(name: string): Promise<string> {
  try {
    return (await lookup(name)).address
  } catch (cause) {
    throw new ShoalError(
      'unavailable',
      'noAddress',
      `failed to initialize logging driver: cannot resolve log server "${name}"`,
      { name },
      { cause },
    )
  }
}

/** The labels and variables that `--log-opt labels=a,b --log-opt env=C` add to every line; null if there are none. */
export function extraAttributes(container: Container, options: Options): Record<string, string> | null {
  const labels = container.record.config.Labels ?? {}
  const env = Object.fromEntries(
    (container.record.config.Env ?? []).map((e) => {
      const at = e.indexOf('=')
      return at < 0 ? [e, ''] : [e.slice(0, at), e.slice(at + 1)]
    }),
  )
  const extra: Record<string, string> = {}
  const pick = (from: Options, names = '', pattern = ''): void => {
    for (const name of names.split(',').filter(Boolean)) if (name in from) extra[name] = from[name]!
    if (pattern) {
      const matcher = new RegExp(pattern)
      for (const [name, value] of Object.entries(from)) if (matcher.test(name)) extra[name] = value
    }
  }
  pick(labels, options.labels, options['labels-regex'])
  pick(env, options.env, options['env-regex'])
  if (options.tag) extra.tag = expandTag(options.tag, container)
  return Object.keys(extra).length > 0 ? extra : null
}
