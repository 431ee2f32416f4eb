// Requests to the real HAProxy on connections that stay open, as a browser's do.
import { once } from 'node:events'
import http from 'node:http'
import http2 from 'node:http2'
import type { Readable } from 'node:stream'
import type { ExecutionContext } from 'ava'
import type { ProxyKit } from './proxy-kit.js'

export interface Request {
  readonly host?: string
  readonly method?: string
  readonly headers?: http.OutgoingHttpHeaders
  readonly body?: string | Buffer
}

export interface Response {
  readonly status: number
  readonly headers: http.IncomingHttpHeaders
  /** It fails if the response is truncated. */
  readonly body: Readable
}

/** Sends a request, and resolves when the response's headers have arrived. Rejects if none do. */
export type Send = (path: string, request?: Request) => Promise<Response>

/** Returns a client for each version of HTTP. Each has one connection at a time. */
export function clientsOf(t: ExecutionContext, kit: ProxyKit): Record<'HTTP/1.1' | 'HTTP/2', Send> {
  const agent = new http.Agent({ keepAlive: true, maxSockets: 1 })
  const session = http2.connect(`http://127.0.0.1:${kit.ports.http}`).on('error', () => {}) // its streams fail too
  t.teardown(() => {
    agent.destroy()
    session.destroy()
  })
  return {
    async 'HTTP/1.1'(path, { host = 'a.test', method = 'GET', headers, body } = {}) {
      const target = { host: '127.0.0.1', port: kit.ports.http, path, method, agent }
      const request = http.request({ ...target, headers: { host, ...headers } }).end(body)
      const [response] = (await once(request, 'response')) as [http.IncomingMessage]
      request.on('error', () => {}) // the rest of an upload is not read
      return { status: response.statusCode!, headers: response.headers, body: response }
    },
    async 'HTTP/2'(path, { host = 'a.test', method = 'GET', headers, body } = {}) {
      const head = { ':authority': host, ':method': method, ':path': path, ...headers }
      const stream = session.request(head, { endStream: body === undefined })
      if (body !== undefined) stream.end(body)
      const [response] = await once(stream, 'response')
      return { status: response[':status'], headers: response, body: stream }
    },
  }
}

export const bytesOf = async ({ body }: Response): Promise<Buffer> => Buffer.concat(await body.toArray())
