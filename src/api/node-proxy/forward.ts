import { request as ask, type IncomingHttpHeaders, type IncomingMessage, type RequestOptions } from 'node:http'
import type { Duplex } from 'node:stream'
import { pipeline } from 'node:stream'
import type { FastifyReply, FastifyRequest } from 'fastify'
import { BASELINE_API_VERSION } from '../../common/api/api-version.js'
import { parseJson, ShoalError, stringifyJson } from '../../common/index.js'
import { atLeast } from '../../common/version-order.js'
import { readsResponse } from '../access/index.js'
import type { ApiModules } from '../contract.js'
import { reportInterruption } from '../interruption.js'
import { bodyOf, hijack, waitForHeadersRead } from '../streams.js'

/** The limit of a response that is filtered, and therefore held in memory. */
const JSON_BYTES_MAX = 16 * 1024 * 1024

/** Hop-by-hop headers, and those that are set again for the upstream request. */
const HOP_BY_HOP_HEADERS = new Set([
  'connection',
  'upgrade',
  'keep-alive',
  'transfer-encoding',
  'content-length',
  'host',
  'expect',
])

const endToEndHeaders = (headers: IncomingHttpHeaders): Record<string, string | string[]> =>
  Object.fromEntries(
    Object.entries(headers).flatMap(([name, value]) => (value && !HOP_BY_HOP_HEADERS.has(name) ? [[name, value]] : [])),
  )

const nodeLostError = (e: unknown): ShoalError =>
  new ShoalError('unavailable', 'nodeLost', `the task's node did not answer: ${(e as Error).message}`, {}, { cause: e })

/**
 * The version in the path of a forwarded request. The node may be older than this one, and would refuse a version that it
 * lacks. The forwarded routes last changed in 1.52, so from there on the node answers with its own newest version.
 */
export const versionPrefix = ({ apiVersion }: Pick<FastifyRequest, 'apiVersion'>): string =>
  atLeast(apiVersion, '1.52')
    ? ''
    : `/v${atLeast(apiVersion, BASELINE_API_VERSION) ? BASELINE_API_VERSION : apiVersion}`

/** How a client's request is passed on to another node, whose answer the client gets. */
export interface ForwardOptions {
  readonly path: string
  /** For attach and exec: after the header, the connection belongs to the process. */
  readonly isStream: boolean
  /** Reads the response, if it is one JSON object. */
  readonly onResponse?: (answer: unknown) => void
}

/** Resolves when the response has begun. The connection ends when one of the two sides ends it. */
export async function forward(
  m: Pick<ApiModules, 'clock' | 'unreadBytes'>,
  request: FastifyRequest,
  reply: FastifyReply,
  connection: Duplex,
  { path, isStream, onResponse }: ForwardOptions,
): Promise<void> {
  const json = request.hasJson ? Buffer.from(stringifyJson(request.body)) : null
  const length = request.headers['content-length']
  const options: RequestOptions = {
    createConnection: () => connection,
    method: request.method,
    path,
    headers: {
      ...endToEndHeaders(request.headers),
      host: 'node',
      ...(isStream ? { connection: 'Upgrade', upgrade: request.headers.upgrade ?? 'tcp' } : { connection: 'close' }),
      ...(json ? { 'content-length': json.length } : length && !isStream ? { 'content-length': length } : {}),
    },
  }
  const upstream = ask(options)
  const client = request.raw.socket
  const left = (): void => void connection.destroy()
  client.once('close', left)
  connection.once('close', () => client.off('close', left))
  if (json || isStream || request.method === 'GET' || request.method === 'HEAD') upstream.end(json ?? undefined)
  else pipeline(bodyOf(request), upstream, () => {})
  await new Promise<void>((resolve, reject) => {
    upstream.on('error', (e) => reject(nodeLostError(e)))
    upstream.on('response', (response) => answer(reply, response, onResponse).then(resolve, reject))
    upstream.on('upgrade', (response, socket, head) => {
      proxyUpgrade(m, request, reply, response, socket, head).then(resolve, reject)
    })
  })
}

async function answer(
  reply: FastifyReply,
  response: IncomingMessage,
  onResponse?: (answer: unknown) => void,
): Promise<void> {
  const status = response.statusCode ?? 502
  if (status < 300 && readsResponse(reply.request)) {
    const parsed = await readJson(response)
    onResponse?.(parsed)
    await reply.code(status).send(parsed)
    return
  }
  reply.hijack()
  const headers = { ...reply.getHeaders(), ...endToEndHeaders(response.headers) } as Record<string, string | string[]>
  const length = response.headers['content-length']
  reply.raw.writeHead(status, { ...headers, ...(length && { 'content-length': length }) })
  reply.raw.flushHeaders()
  if (onResponse && response.statusCode === 201) {
    const parts: Buffer[] = []
    for await (const b of response) parts.push(b as Buffer)
    onResponse(parseJson(Buffer.concat(parts).toString('utf8')))
    reply.raw.end(Buffer.concat(parts))
    return
  }
  // Logs and statistics that are followed continue as long as somebody reads them.
  pipeline(response, reply.raw, () => {})
}

async function readJson(response: IncomingMessage): Promise<object> {
  const parts: Buffer[] = []
  let size = 0
  for await (const part of response) {
    size += part.length
    if (size > JSON_BYTES_MAX) throw nodeLostError(new Error(`its response is larger than ${JSON_BYTES_MAX} bytes`))
    parts.push(part as Buffer)
  }
  return parseJson(Buffer.concat(parts).toString('utf8')) as object
}

async function proxyUpgrade(
  m: Pick<ApiModules, 'clock' | 'unreadBytes'>,
  request: FastifyRequest,
  reply: FastifyReply,
  response: IncomingMessage,
  node: Duplex,
  head: Buffer,
): Promise<void> {
  const isWebSocket = request.headers.upgrade?.toLowerCase() === 'websocket'
  const client = isWebSocket
    ? webSocketOf(request, reply, response)
    : hijack(request, reply, response.headers['content-type'] ?? 'application/vnd.docker.raw-stream')
  if (head.length > 0) node.unshift(head)
  node.on('error', () => {
    if (!node.readableEnded && !client.destroyed)
      reportInterruption(client, "the connection to the task's node was lost")
  })
  client.on('close', () => node.destroy())
  // The process has ended, and nobody waits for further input of the client.
  node.on('close', () => client.destroySoon?.())
  // The client's input is connected first, since a process may wait for it before it writes anything.
  client.pipe(node)
  await waitForHeadersRead(m, client)
  node.pipe(client)
}

/** The node has done the handshake, and its response fits the client's key. */
function webSocketOf(request: FastifyRequest, reply: FastifyReply, response: IncomingMessage): Duplex {
  reply.hijack()
  const { socket } = request.raw
  reply.raw.detachSocket(socket)
  socket.on('error', () => socket.destroy())
  const headers: string[] = []
  for (let i = 0; i < response.rawHeaders.length; i += 2)
    headers.push(`${response.rawHeaders[i]}: ${response.rawHeaders[i + 1]}\r\n`)
  socket.write(`HTTP/1.1 101 Switching Protocols\r\n${headers.join('')}\r\n`)
  return socket
}
