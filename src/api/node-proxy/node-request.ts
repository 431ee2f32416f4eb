// Requests that a manager makes to a route of another node.

import { request as httpRequest } from 'node:http'
import { type Duplex, pipeline } from 'node:stream'
import { json } from 'node:stream/consumers'
import type { FastifyReply, FastifyRequest } from 'fastify'
import { unavailable, unlessAborted } from '../../common/index.js'
import { requestJsonLines } from '../../common/json-lines-request.js'
import type { ApiModules } from '../contract.js'
import { clientGone } from '../streams.js'
import { forward } from './forward.js'

/** Returns a node's JSON response. */
export async function getFromNode<T>(m: ApiModules, nodeId: string, path: string, signal: AbortSignal): Promise<T> {
  for await (const answer of requestJsonLines(await connect(m, nodeId, signal), 'GET', path, signal)) return answer as T
  throw unavailable('nodeSilent', 'the node did not answer')
}

/** A JSON request to a route of a node. */
interface NodePost {
  readonly nodeId: string
  readonly path: string
  readonly body: object
  readonly connectTimeoutMs: number
  readonly responseTimeoutMs: number
}

/** Returns a node's JSON response to a POST. @throws unavailable with the node's refusal, or after a timeout */
export async function postToNode<T>(m: ApiModules, post: NodePost, signal: AbortSignal): Promise<T> {
  const late = new AbortController()
  const ended = AbortSignal.any([signal, late.signal])
  const abortAfter = (ms: number) =>
    m.clock.after(ms, () => late.abort(unavailable('nodeSilent', `the node did not answer within ${ms / 1000} s`)))
  const connecting = abortAfter(post.connectTimeoutMs)
  const connection = await connect(m, post.nodeId, ended)
    .catch((caught: unknown) => Promise.reject(ended.reason ?? caught))
    .finally(() => connecting.cancel())
  using _timer = abortAfter(post.responseTimeoutMs)
  const [answer] = await unlessAborted(
    Array.fromAsync(requestJsonLines(connection, 'POST', post.path, ended, post.body)),
    ended,
  )
  if (!answer) throw unavailable('nodeSilent', 'the node did not answer')
  return answer as T
}

/** A file that is sent to a route of a node. */
interface NodeUpload {
  readonly nodeId: string
  readonly path: string
  readonly sizeBytes: number
  readonly open: () => NodeJS.ReadableStream
}

/** Sends a file to a node by PUT. @throws unavailable with the node's refusal */
export async function putToNode(m: ApiModules, upload: NodeUpload, signal: AbortSignal): Promise<void> {
  const connection = await connect(m, upload.nodeId, signal)
  // With "close", a node that refuses the file early would end the connection before its response is read.
  const headers = {
    host: 'node',
    connection: 'keep-alive',
    'content-type': 'application/octet-stream',
    'content-length': upload.sizeBytes,
  }
  const answered = new Promise<void>((resolve, reject) => {
    const onError = ({ message }: Error): void => reject(unavailable('nodeLost', `the node did not answer: ${message}`))
    // A request on a closed connection would never end.
    if (connection.destroyed) return onError(new Error('it has closed the connection'))
    const request = httpRequest({ createConnection: () => connection, method: 'PUT', path: upload.path, headers })
    request.on('error', onError).on('response', (response) => {
      if (response.statusCode === 200) return resolve()
      json(response)
        .then((body) => reject(unavailable('nodeRefused', String((body as Error).message))))
        .catch(onError)
    })
    pipeline(upload.open(), request, (error) => error && onError(error))
  })
  await unlessAborted(answered, signal).finally(() => connection.destroy())
}

/** Passes a client's request on to a node, and the response back. */
export async function forwardToNode(
  m: ApiModules,
  request: FastifyRequest,
  reply: FastifyReply,
  { nodeId, path }: { readonly nodeId: string; readonly path: string },
): Promise<FastifyReply> {
  const connection = await connect(m, nodeId, clientGone(request))
  await forward(m, request, reply, connection, { path, isStream: false }).catch((caught: unknown) => {
    connection.destroy()
    throw caught
  })
  return reply
}

/** Sends a POST that upgrades the connection, and returns the connection. @throws unavailable with the node's refusal */
export async function openNodeStream(
  m: ApiModules,
  nodeId: string,
  path: string,
  signal: AbortSignal,
): Promise<Duplex> {
  const connection = await connect(m, nodeId, signal)
  const headers = { host: 'node', connection: 'Upgrade', upgrade: 'tcp' }
  const upgraded = new Promise<Duplex>((resolve, reject) => {
    const onError = ({ message }: Error): void =>
      reject(unavailable('nodeLost', `the task's node did not answer: ${message}`))
    // A request on a closed connection would never end.
    if (connection.destroyed) return onError(new Error('it has closed the connection'))
    httpRequest({ createConnection: () => connection, method: 'POST', path, headers })
      .on('error', onError)
      .on('response', (response) =>
        json(response)
          .then((body) => reject(unavailable('nodeRefused', String((body as Error).message))))
          .catch(onError),
      )
      .on('upgrade', (_, socket, head) => {
        if (head.length > 0) socket.unshift(head)
        resolve(socket)
      })
      .end()
  })
  return unlessAborted(upgraded, signal).catch((caught: unknown) => {
    connection.destroy()
    throw caught
  })
}

function connect(m: ApiModules, nodeId: string, signal: AbortSignal): Promise<Duplex> {
  // If this node is not a manager, this throws the explanation.
  m.cluster.control()
  const proxy = m.cluster.nodeProxy()
  if (proxy === null) throw unavailable('starting', 'this manager is starting; try again')
  return proxy.connect(nodeId, signal)
}
