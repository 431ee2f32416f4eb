// Requests that a manager makes to a route of another node.
import type { Duplex } from 'node:stream'
import type { FastifyReply, FastifyRequest } from 'fastify'
import { unavailable } from '../../common/index.js'
import type { ApiModules } from '../contract.js'
import { clientGone } from '../streams.js'
import { forward } from './forward.js'
import { requestJsonLines } from './json-lines.js'

/** Returns a node's JSON response. */
export async function getFromNode<T>(m: ApiModules, nodeId: string, path: string, signal: AbortSignal): Promise<T> {
  for await (const answer of requestJsonLines(await connect(m, nodeId, signal), 'GET', path, signal)) return answer as T
  throw unavailable('nodeSilent', 'the node did not answer')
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

function connect(m: ApiModules, nodeId: string, signal: AbortSignal): Promise<Duplex> {
  // If this node is not a manager, this throws the explanation.
  m.cluster.control()
  const proxy = m.cluster.nodeProxy()
  if (proxy === null) throw unavailable('starting', 'this manager is starting; try again')
  return proxy.connect(nodeId, signal)
}
