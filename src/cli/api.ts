import { Agent, type AgentOptions } from 'node:http'
import type { Duplex, Readable } from 'node:stream'
import { PassThrough } from 'node:stream'
import type Modem from 'docker-modem'
import { getOnce, isPlainPath } from './get-once.js'
import { resolveTarget, type Target } from './host.js'

/** A value in a query. Objects are sent as JSON. */
export type QueryValue = string | number | boolean | readonly string[] | Readonly<Record<string, unknown>> | undefined
/** What a request may have beside its path. */
export interface CallOptions {
  readonly query?: Readonly<Record<string, QueryValue>>
  readonly body?: object
  readonly headers?: Readonly<Record<string, string>>
  readonly stream?: Readable
}

/** An engine's refusal. Its message is what the user sees. */
export class ApiError extends Error {
  override readonly name = 'ApiError'
  constructor(
    message: string,
    /** The HTTP status; 0 if there was no answer. */
    readonly status: number,
  ) {
    super(message)
  }
}

const VERSION = '/v1.50'

/** Statuses that are not errors. 304 means that the object was in the wanted state already. */
const ACCEPTED: Readonly<Record<number, true>> = { 101: true, 200: true, 201: true, 202: true, 204: true, 304: true }

interface ModemError extends Error {
  statusCode?: number
  json?: { message?: string } | null
  code?: string
}

/** Calls the Engine API of one host, through docker-modem (the transport of dockerode). */
export class Api {
  #modem: Promise<Modem> | null = null

  constructor(readonly target: Target) {
    // Reports a mistake in the host before anything else is done.
    modemOptions(target)
  }

  get host(): string {
    return this.target.host
  }

  static fromFlags(flags: Parameters<typeof resolveTarget>[0]): Api {
    return new Api(resolveTarget(flags))
  }

  async get<T>(path: string, query?: CallOptions['query']): Promise<T> {
    const socket = socketOf(this.target)
    const full = requestTarget(path, query)
    if (socket === null || !isPlainPath(full)) return (await this.#dial('GET', path, { query })) as T
    const what = `GET ${path}`
    const { status, body } = await getOnce(socket, full).catch((e: ModemError) => {
      throw this.#explain(e, what)
    })
    const answer = parsed(body)
    if (!ACCEPTED[status]) throw refusal(status, (answer as { message?: string } | null)?.message ?? body, what)
    return answer as T
  }

  post<T>(path: string, options: CallOptions = {}): Promise<T> {
    return this.#dial('POST', path, options) as Promise<T>
  }

  delete<T>(path: string, query?: CallOptions['query']): Promise<T> {
    return this.#dial('DELETE', path, { query }) as Promise<T>
  }

  put(path: string, options: CallOptions): Promise<unknown> {
    return this.#dial('PUT', path, options)
  }

  /** Returns only the answer's headers. */
  async head(path: string, query?: CallOptions['query']): Promise<Readonly<Record<string, string>>> {
    const answer = await this.stream('HEAD', path, { query })
    answer.resume()
    return (answer as unknown as { headers: Record<string, string> }).headers
  }

  /** Returns the answer's body as a stream. */
  stream(method: 'GET' | 'POST' | 'HEAD', path: string, options: CallOptions = {}): Promise<Readable> {
    return this.#dial(method, path, options, { isStream: true }) as Promise<Readable>
  }

  /** Takes over the connection. After the answer, both directions carry raw bytes. */
  hijack(path: string, options: CallOptions & { readonly stdin: boolean }): Promise<Duplex> {
    return this.#dial('POST', path, options, {
      isStream: true,
      hijack: true,
      // Without this, the modem would hold back a request without a body until something is typed.
      allowEmpty: true,
      openStdin: options.stdin,
    }) as Promise<Duplex>
  }

  async #dial(method: string, path: string, o: CallOptions, more: object = {}): Promise<unknown> {
    this.#modem ??= modemFor(this.target)
    const modem = await this.#modem
    return new Promise((resolve, reject) => {
      modem.dial(
        {
          path: requestTarget(path, o.query),
          method,
          // Unless both are named, the modem uses the body as query and the query as body.
          options: { _query: {}, _body: o.body ?? {} },
          ...(o.stream ? { file: o.stream.pipe(new PassThrough()) } : {}),
          headers: { ...o.headers },
          statusCodes: ACCEPTED,
          ...more,
        } as never,
        (error: ModemError | null, answer: unknown) => {
          if (error) reject(this.#explain(error, `${method} ${path}`))
          // The modem returns an empty body as an empty buffer.
          else resolve(Buffer.isBuffer(answer) && answer.length === 0 ? null : answer)
        },
      )
    })
  }

  #explain(error: ModemError, what: string): Error {
    if (error.code === 'ECONNREFUSED' || error.code === 'ENOENT')
      return new ApiError(`Cannot connect to the Shoal daemon at ${this.host}. Is shoald running?`, 0)
    if (error.code === 'EACCES')
      return new ApiError(`permission denied while trying to connect to the Shoal daemon socket at ${this.host}`, 0)
    if (error.statusCode === undefined)
      return new ApiError(`error during connect: ${what} at ${this.host}: ${error.message}`, 0)
    // For streams, the modem only gives the message inside a frame of its own.
    const framed = /^\(HTTP code \d+\) unexpected - (.*) $/s.exec(error.message)?.[1]
    return refusal(error.statusCode, error.json?.message ?? framed ?? error.message, what)
  }
}

/** The daemon's messages name commands of `docker`, for its clients' sake. Users of `shoal` are shown their own. */
export const withOwnCommands = (message: string): string =>
  message.replace(
    /(?<![\w/.-])docker (?=swarm (?:init|join|leave|unlock)|node (?:ls|rm)|service (?:ps|update)|system prune|info" command|login')/g,
    'shoal ',
  )

function refusal(status: number, text: string, what: string): ApiError {
  const message = text.trim()
  return new ApiError(
    message === '[object Object]' || message === ''
      ? `request returned ${status} for ${what}`
      : `Error response from daemon: ${withOwnCommands(message)}`,
    status,
  )
}

/** The path and query for the request line. A path that has the API's version stays as it is. */
export function requestTarget(path: string, query: CallOptions['query'] = {}): string {
  const given = Object.entries(query).filter(([, v]) => v !== undefined && v !== '' && v !== false)
  const search = given.flatMap(([k, v]): [string, string][] =>
    Array.isArray(v)
      ? v.map((x) => [k, String(x)])
      : [[k, typeof v === 'object' ? JSON.stringify(v) : v === true ? '1' : String(v)]],
  )
  const text = new URLSearchParams(search).toString()
  return `${path.startsWith(VERSION) ? '' : VERSION}${path}${text ? `?${text}` : ''}`
}

/** The body as JSON, or as text if it is not JSON; null if it is empty. */
function parsed(body: string): unknown {
  if (body === '') return null
  try {
    return JSON.parse(body)
  } catch {
    return body
  }
}

/** The path of the target's socket; null if it is not a unix socket. */
export const socketOf = (t: Target): string | null => /^unix:\/\/(.*)$/.exec(t.host)?.[1] ?? null

/** Creates the modem with DOCKER_HOST removed, since it would read that itself and `target` is already decided. */
async function modemFor(target: Target): Promise<Modem> {
  const { default: Modem } = await import('docker-modem')
  const options = { ...modemOptions(target), ...agentOf(target) }
  const outer = process.env.DOCKER_HOST
  delete process.env.DOCKER_HOST
  try {
    return new Modem(options)
  } finally {
    if (outer !== undefined) process.env.DOCKER_HOST = outer
  }
}

/**
 * Without a given `servername`, Node finds out by a regular expression that a socket has none, and compiling that takes
 * 2 ms.
 */
const agentOf = (t: Target): Modem.ConstructorOptions =>
  socketOf(t) === null ? {} : { agent: new Agent({ keepAlive: true, servername: '' } as AgentOptions) }

function modemOptions(t: Target): Modem.ConstructorOptions {
  const socketPath = socketOf(t)
  if (socketPath !== null) return { socketPath }
  if (t.host.startsWith('ssh://'))
    throw new ApiError(
      `docker host "${t.host}": ssh:// is not built in: forward the socket (ssh -L /tmp/shoal.sock:/var/run/shoal/shoal.sock HOST) and use unix:///tmp/shoal.sock`,
      0,
    )
  const tcp = /^(?:tcp|http|https):\/\/\[?([^\]/]*?)\]?(?::(\d+))?\/?$/.exec(t.host)
  if (!tcp?.[1]) throw new ApiError(`unable to parse docker host "${t.host}": use unix://PATH or tcp://ADDRESS:PORT`, 0)
  const secure = t.tls !== null || t.host.startsWith('https://')
  return {
    host: tcp[1],
    port: Number(tcp[2] ?? (secure ? 2376 : 2375)),
    protocol: secure ? 'https' : 'http',
    ...(t.tls ? { ca: t.tls.ca, cert: t.tls.cert, key: t.tls.key } : {}),
  }
}
