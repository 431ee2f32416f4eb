// The leader's requests to the routes of nodes.
import { once } from 'node:events'
import { type ClientRequest, type IncomingMessage, request } from 'node:http'
import type { Duplex } from 'node:stream'
import { json } from 'node:stream/consumers'
import { pipeline } from 'node:stream/promises'
import { type Clock, ShoalError, unavailable } from '../../../common/index.js'
import { requestJsonLines } from '../../../common/json-lines-request.js'

export interface NodeModules {
  readonly clock: Clock
  readonly connectToNode: (nodeId: string, signal: AbortSignal) => Promise<Duplex>
}

export interface NodeRequest {
  readonly nodeId: string
  readonly path: string
  /** With a body, the method is POST. */
  readonly body?: object
  readonly timeoutMs?: number
  readonly signal?: AbortSignal
  /** Receives each line of the response. */
  readonly onLine?: (line: Record<string, unknown>) => void
}

/** Returns the last line of a node's response. @throws `nodeRefused` with the node's error; others if it does not answer */
export async function askNode<T>({ clock, connectToNode }: NodeModules, asked: NodeRequest): Promise<T> {
  const { nodeId, path, body, timeoutMs, onLine } = asked
  const timeout = new AbortController()
  const silent = (): Error => unavailable('nodeSilent', 'the node did not answer')
  using _timer = timeoutMs === undefined ? null : clock.after(timeoutMs, () => timeout.abort(silent()))
  const signal = asked.signal ? AbortSignal.any([asked.signal, timeout.signal]) : timeout.signal
  try {
    let last: Record<string, unknown> | undefined
    const connection = await connectToNode(nodeId, signal)
    for await (last of requestJsonLines(connection, body ? 'POST' : 'GET', path, signal, body)) {
      if (typeof last.error === 'string') throw unavailable('nodeRefused', last.error)
      onLine?.(last)
    }
    if (!last && !body) throw silent()
    return last as T
  } catch (error) {
    throw signal.aborted ? signal.reason : error
  }
}

type Endpoint = Pick<NodeRequest, 'nodeId' | 'path'>

/** Sends the body of one node's GET as that of a PUT to another. @throws `nodeRefused` if either fails or breaks off */
export async function pipeBetweenNodes(
  { connectToNode }: NodeModules,
  {
    from,
    to,
    signal,
    onBytes,
  }: { from: Endpoint; to: Endpoint; signal: AbortSignal; onBytes: (bytes: number) => void },
): Promise<void> {
  const connections: Duplex[] = []
  const close = (): void => {
    for (const connection of connections) connection.destroy()
  }
  const open = async (method: string, { nodeId, path }: Endpoint): Promise<ClientRequest> => {
    const connection = await connectToNode(nodeId, signal)
    connections.push(connection)
    signal.throwIfAborted()
    if (connection.destroyed) throw unavailable('nodeSilent', 'the node has closed the connection')
    const headers = {
      host: 'node',
      connection: 'close',
      ...(method === 'PUT' && { 'content-type': 'application/x-tar' }),
    }
    return request({ createConnection: () => connection, method, path, headers }).on('error', () => {})
  }
  const responseOf = async (sent: ClientRequest): Promise<IncomingMessage> => {
    const [response] = (await once(sent, 'response', { signal })) as [IncomingMessage]
    if (response.statusCode! < 400) return response
    throw unavailable('nodeRefused', ((await json(response)) as { message: string }).message)
  }
  signal.addEventListener('abort', close, { once: true })
  try {
    const upload = await open('PUT', to)
    const body = await responseOf((await open('GET', from)).end())
    let bytes = 0
    const counted = async function* (): AsyncGenerator<Buffer> {
      for await (const chunk of body as AsyncIterable<Buffer>) {
        bytes += chunk.length
        onBytes(bytes)
        yield chunk
      }
    }
    await Promise.all([responseOf(upload), pipeline(counted, upload, { signal })]).catch((caught: unknown) => {
      if (caught instanceof ShoalError) throw caught
      throw unavailable('nodeRefused', 'the transfer broke off: check that nothing writes to the path, and try again')
    })
  } finally {
    signal.removeEventListener('abort', close)
    close()
  }
}

export const hostPathRoute = (path: string, call = ''): string =>
  `/shoal/node/host-path${call}?${new URLSearchParams({ path })}`
export const composePath = (stack: string): string => `/shoal/node/compose/${encodeURIComponent(stack)}`
export const sourcePath = (volume: string): string => `/shoal/node/volume-sources/${encodeURIComponent(volume)}`
