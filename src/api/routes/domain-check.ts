// The routes by which the leader probes the tasks of a rehearsed deploy: their pages and ports, and the paths that visitors use.

import { once } from 'node:events'
import { get, type IncomingHttpHeaders, type IncomingMessage } from 'node:http'
import { connect } from 'node:http2'
import { addAbortSignal, type Duplex, type Readable } from 'node:stream'
import type { FastifyInstance } from 'fastify'
import {
  type ContainerPorts,
  type DomainCheckJson,
  type DomainCheckResult,
  type PageJson,
  urlOfCheck,
} from '../../common/api/rehearsal.js'
import { conflict, ShoalError } from '../../common/index.js'
import { loopbackText } from '../../common/rules/listening.js'
import { pageAssets } from '../../common/rules/page-assets.js'
import { SLOW_REQUEST_TIMEOUT_MS } from '../../common/rules/startup.js'
import type { ContainerView } from '../../engine/index.js'
import { strictObject } from '../body.js'
import type { ApiModules } from '../contract.js'
import { connectToContainer } from './service-forward.js'

const BODY = {
  Port: 'number',
  Path: 'string',
  Host: 'string',
  HTTPS: 'boolean',
  H2C: 'boolean',
  ReadsPage: 'boolean',
  AsVisitor: 'boolean',
  WaitsLonger: 'boolean',
} as const
/** How long a task has for the headers of its response, in ms, as with a gateway's check. */
const TIMEOUT_MS = 9000
/** The maximum size of a response's headers, which is what a gateway accepts. */
const HEADER_BYTES_MAX = 64 * 1024
/** How much of a page is read for its scripts and style sheets. */
const BODY_BYTES_MAX = 512 * 1024

/** A task's response to a check. It has `page` if the check has `ReadsPage`. */
export interface CheckResponse {
  readonly status: number
  readonly page?: PageJson
}

/** Registers the routes. */
export function registerDomainCheck(app: FastifyInstance, m: ApiModules): void {
  app.get('/shoal/node/gateway-paths', async () => ({ Routes: (await m.visitedPaths?.()) ?? [] }))

  app.get<{ Params: { id: string } }>(
    '/shoal/node/containers/:id/ports',
    async ({ params }): Promise<ContainerPorts> => {
      const container = m.engine.containers.get(params.id)
      const { status, health } = container.state
      if (status !== 'running') throw conflict('notRunning', `container ${container.name} is not running`)
      return {
        Ports: (await m.containerPorts?.(container)) ?? [],
        HasHealthCheck: (health?.status ?? 'none') !== 'none',
        ...(m.containerUnixSockets && { UnixSockets: await m.containerUnixSockets(container) }),
      }
    },
  )

  app.post<{ Params: { id: string } }>(
    '/shoal/node/containers/:id/check',
    async ({ params, body }): Promise<DomainCheckResult> => {
      const check = strictObject<DomainCheckJson>(body, BODY, 'check')
      const abort = new AbortController()
      const timeoutMs = check.WaitsLonger ? SLOW_REQUEST_TIMEOUT_MS : TIMEOUT_MS
      using _timer = m.clock.after(timeoutMs, () => abort.abort())
      try {
        const container = m.engine.containers.get(params.id)
        const response = await (m.checkContainer?.(container, check, abort.signal) ??
          responseOf(container, check, abort.signal))
        if (response === null) {
          const socket = check.AsVisitor && (await loopbackSocket(m, container, check.Port))
          if (socket) return { Failure: `it ${loopbackText(socket)}`, IsClosed: true, IsOnLoopback: true }
          return { Failure: 'no connection', IsClosed: true }
        }
        const { status, page } = response
        return {
          Failure: status < 400 ? '' : `status ${status}`,
          IsClosed: false,
          Status: status,
          ...(page && { Page: page }),
        }
      } catch (caught) {
        return {
          Failure: abort.signal.aborted ? `no response within ${timeoutMs / 1000} s` : ShoalError.from(caught).message,
          IsClosed: false,
        }
      }
    },
  )
}

/** Returns the socket on loopback on which the container listens for this port, such as "127.0.0.1:80". */
const loopbackSocket = async (m: ApiModules, container: ContainerView, port: number): Promise<string | undefined> =>
  (await m.containerLoopbackSockets?.(container))?.find((socket) => socket.endsWith(`:${port}`))

/**
 * Returns the HTTP status of a check, or null if the port is closed. A check without a path passes once it has
 * connected.
 */
export async function requestContainer(
  container: ContainerView,
  check: DomainCheckJson,
  signal: AbortSignal,
): Promise<number | null> {
  return (await responseOf(container, check, signal))?.status ?? null
}

async function responseOf(
  container: ContainerView,
  check: DomainCheckJson,
  signal: AbortSignal,
): Promise<CheckResponse | null> {
  const socket = await connectToContainer(container, check.Port, { skipsLoopback: check.AsVisitor }).catch(() => null)
  if (socket && check.Path !== '') return sendRequest(socket, check, signal)
  socket?.destroy()
  return socket && { status: 200 }
}

/** Sends the request with the headers of a gateway's check, and closes the connection. The body may be endless, so only `ReadsPage` reads some of it. */
export async function sendRequest(socket: Duplex, check: DomainCheckJson, signal: AbortSignal): Promise<CheckResponse> {
  const { Path: path, Host: host } = check
  const headers = {
    accept: check.AsVisitor ? 'text/html,*/*;q=0.8' : '*/*',
    'user-agent': 'Shoal-Check',
    'x-forwarded-host': host,
    'x-forwarded-proto': check.HTTPS ? 'https' : 'http',
  }
  const createConnection = (): Duplex => socket
  const ignore = (): void => {}
  const described = async (status: number, fields: IncomingHttpHeaders, body: Readable): Promise<CheckResponse> => {
    if (!check.ReadsPage) return { status }
    const IsHTML = /^text\/html/i.test(fields['content-type'] ?? '')
    const Assets = IsHTML && status === 200 ? pageAssets(await readStart(body, signal), urlOfCheck(check)) : []
    return { status, page: { Location: fields.location ?? '', IsHTML, Assets } }
  }
  try {
    if (check.H2C) {
      const session = connect(`http://${host}`, { createConnection }).on('error', ignore)
      const stream = session.request({ ...headers, ':authority': host, ':path': path }).on('error', ignore)
      // A connection that ends early closes the stream without an error.
      stream.once('close', () => stream.emit('error', new Error('the task has closed the connection')))
      const [response] = (await once(stream, 'response', { signal })) as [IncomingHttpHeaders]
      return await described(Number(response[':status']), response, stream)
    }
    // A gateway accepts lines that end without CR, as CGI programs write them. Only one response is read from this connection.
    const parser = { insecureHTTPParser: true, maxHeaderSize: HEADER_BYTES_MAX }
    const request = get({ path, headers: { ...headers, host }, createConnection, ...parser })
    const [response] = (await once(request.on('error', ignore), 'response', { signal })) as [IncomingMessage]
    return await described(response.statusCode!, response.headers, response.on('error', ignore))
  } finally {
    socket.destroy()
  }
}

/** Returns the beginning of a body: up to `BODY_BYTES_MAX`, or what has arrived until the signal. */
async function readStart(body: Readable, signal: AbortSignal): Promise<string> {
  const chunks: Buffer[] = []
  let bytes = 0
  try {
    for await (const chunk of addAbortSignal(signal, body)) {
      chunks.push(chunk)
      bytes += chunk.length
      if (bytes >= BODY_BYTES_MAX) break
    }
  } catch {
    // A browser too loads the assets of a page that does not end.
  }
  return Buffer.concat(chunks).toString()
}
