import { once } from 'node:events'
import { type ClientRequest, request as httpRequest, type IncomingMessage } from 'node:http'
import { request as httpsRequest } from 'node:https'
import { joinHostPort } from '../../common/host-port.js'
import { type Clock, internal, ShoalError, type Timer, unavailable } from '../../common/index.js'

/** Where a plugin answers. */
export type PluginAddress =
  | { readonly socket: string }
  | {
      readonly host: string
      readonly port: number
      readonly tls: {
        readonly ca: string | null
        readonly cert: string | null
        readonly key: string | null
        readonly insecure: boolean
      } | null
    }

/** How a plugin is called. */
export interface CallOptions {
  /** The time from the first attempt to the last byte of the answer. */
  readonly timeoutMs: number
  /** Whether to try again while nobody answers at the address, since the plugin may be restarting. */
  readonly retry?: boolean
}

/** How a response without a limit of size or time is read. */
export interface StreamOptions {
  readonly signal: AbortSignal
  /** How long the plugin may send nothing, unless `mayBeIdle` held when that time began. */
  readonly idleTimeoutMs: number
  readonly mayBeIdle: () => boolean
}

/** docs: "plugin API", version 1.2. */
const MEDIA_TYPE = 'application/vnd.docker.plugins.v1.2+json'
const RESPONSE_BYTES_MAX = 16 * 1024 * 1024
/**
 * The waits between attempts, in ms. They are dockerd's, which gives up once the next wait would end later than 30 s
 * after the first attempt.
 */
export const RETRY_WAITS_MS = [1000, 2000, 4000, 8000]
/** Errors that mean that nobody is there, or that the connection broke before an answer began. */
const CONNECTION_ERRORS = new Set(['ECONNREFUSED', 'ENOENT', 'ECONNRESET', 'EPIPE'])

const addressText = (a: PluginAddress): string =>
  'socket' in a ? `unix://${a.socket}` : `${a.tls ? 'https' : 'http'}://${joinHostPort(a)}`

/** dockerd reads only the first document. So there are plugins that send more after it, on another line. */
function firstDocument(text: string): unknown {
  const lines = text.trimStart().split('\n')
  try {
    return JSON.parse(text)
  } catch (e) {
    if (lines.length < 2) throw e
    return JSON.parse(lines[0]!)
  }
}

/**
 * A plugin that speaks the plugin API, version 1. Each call is a POST of a JSON document to /SUBSYSTEM.METHOD. Before
 * its first call, the plugin is activated, and says what it implements.
 */
export class PluginClient {
  #implements: Promise<readonly string[]> | null = null

  constructor(
    readonly name: string,
    readonly address: PluginAddress,
    private readonly clock: Clock,
  ) {}

  /** What the plugin implements. It is asked once; a failure is not remembered. */
  implements(options: CallOptions): Promise<readonly string[]> {
    this.#implements ??= this.call('Plugin.Activate', {}, options)
      .then((response) => {
        const list = response.Implements
        if (!Array.isArray(list)) throw this.#bad('Plugin.Activate', 'returned no Implements list')
        return list.map(String)
      })
      .catch((caught: unknown) => {
        this.#implements = null
        throw caught
      })
    return this.#implements
  }

  /**
   * Returns the answer's fields. @throws internal `pluginFailed`, with the plugin's own message; unavailable
   * `pluginUnreachable`
   */
  async call(method: string, body: object, options: CallOptions): Promise<Record<string, unknown>> {
    const deadline = this.clock.monotonic() + options.timeoutMs
    for (let attempt = 0; ; attempt++) {
      try {
        return await this.#once(method, body, deadline)
      } catch (caught) {
        const code = (caught as NodeJS.ErrnoException).code ?? ''
        const wait = RETRY_WAITS_MS[attempt]
        if (
          options.retry &&
          CONNECTION_ERRORS.has(code) &&
          wait !== undefined &&
          this.clock.monotonic() + wait < deadline
        ) {
          await this.clock.sleep(wait)
          continue
        }
        throw this.#unreachable(method, caught)
      }
    }
  }

  /** Yields the response's body as it arrives. @throws as `call` does */
  async *stream(method: string, body: object, options: StreamOptions): AsyncGenerator<Buffer> {
    const req = this.#send(method, body, options.signal)
    let hasTimedOut = false
    const startTimer = (mayBeIdle = options.mayBeIdle()): Timer =>
      this.clock.after(options.idleTimeoutMs, () => {
        hasTimedOut = !mayBeIdle
        if (hasTimedOut) req.destroy()
        else timer = startTimer()
      })
    let timer = startTimer()
    req.on('error', () => {}) // once the response has begun, reading it fails too
    try {
      const [res] = (await once(req, 'response')) as [IncomingMessage]
      const status = res.statusCode ?? 0
      for await (const chunk of res as AsyncIterable<Buffer>) {
        if (status !== 200) this.#parseResponse(method, status, chunk.toString())
        timer.cancel()
        yield chunk
        timer = startTimer()
      }
      if (status !== 200) this.#parseResponse(method, status, '')
    } catch (caught) {
      throw hasTimedOut ? this.#timedOut(method) : this.#unreachable(method, caught)
    } finally {
      timer.cancel()
      req.destroy()
    }
  }

  #send(method: string, body: object, signal?: AbortSignal): ClientRequest {
    const data = Buffer.from(JSON.stringify(body))
    const { address } = this
    const options = {
      signal,
      method: 'POST',
      path: `/${method}`,
      headers: { 'content-type': MEDIA_TYPE, accept: MEDIA_TYPE, host: 'plugin', 'content-length': data.length },
      ...('socket' in address
        ? { socketPath: address.socket }
        : {
            host: address.host,
            port: address.port,
            ...(address.tls
              ? {
                  ca: address.tls.ca ?? undefined,
                  cert: address.tls.cert ?? undefined,
                  key: address.tls.key ?? undefined,
                  rejectUnauthorized: !address.tls.insecure,
                }
              : {}),
          }),
    }
    const isTls = 'host' in address && address.tls !== null
    return (isTls ? httpsRequest : httpRequest)(options).end(data)
  }

  #once(method: string, body: object, deadline: number): Promise<Record<string, unknown>> {
    return new Promise((resolve, reject) => {
      const req = this.#send(method, body)
      req.once('response', (res) => {
        const parts: Buffer[] = []
        let size = 0
        res.on('data', (b: Buffer) => {
          size += b.length
          if (size > RESPONSE_BYTES_MAX)
            req.destroy(this.#bad(method, `returned more than ${RESPONSE_BYTES_MAX} bytes`))
          else parts.push(b)
        })
        // Once an answer has begun, nothing is tried again, since the plugin may have done it.
        res.once('error', (e) =>
          reject(e instanceof ShoalError ? e : this.#bad(method, `aborted its response: ${e.message}`)),
        )
        res.once('end', () => {
          try {
            resolve(this.#parseResponse(method, res.statusCode ?? 0, Buffer.concat(parts).toString('utf8')))
          } catch (caught) {
            reject(caught)
          }
        })
      })
      const timer = this.clock.after(Math.max(0, deadline - this.clock.monotonic()), () =>
        req.destroy(this.#timedOut(method)),
      )
      req.once('error', reject)
      req.once('close', () => timer.cancel())
    })
  }

  #parseResponse(method: string, status: number, text: string): Record<string, unknown> {
    let response: unknown
    try {
      response = firstDocument(text || '{}')
    } catch {
      if (status === 200) throw this.#bad(method, `returned invalid JSON: ${text.slice(0, 200)}`)
    }
    const fields = response !== null && typeof response === 'object' ? (response as Record<string, unknown>) : {}
    const said = typeof fields.Err === 'string' ? fields.Err : ''
    if (status !== 200) throw this.#failed(method, said || text.trim().slice(0, 500) || `status ${status}`, status)
    if (said) throw this.#failed(method, said, status)
    return fields
  }

  #unreachable(method: string, caught: unknown): ShoalError {
    if (caught instanceof ShoalError) return caught
    return new ShoalError(
      'unavailable',
      'pluginUnreachable',
      `plugin "${this.name}" is not responding at ${addressText(this.address)} (${method}: ${(caught as Error).message}); check that it is running`,
      { plugin: this.name, method },
      { cause: caught },
    )
  }

  #timedOut(method: string): ShoalError {
    return unavailable('pluginTimeout', `plugin "${this.name}" timed out on ${method}`, { plugin: this.name, method })
  }

  #failed(method: string, said: string, status: number): ShoalError {
    return internal('pluginFailed', `${method}: ${said}`, { plugin: this.name, method, said, status })
  }

  #bad(method: string, what: string): ShoalError {
    return internal('pluginBroken', `plugin "${this.name}" ${what} (${method})`, { plugin: this.name, method })
  }
}
