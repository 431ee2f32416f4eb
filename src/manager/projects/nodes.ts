// The leader's requests to the routes of nodes.
import type { Duplex } from 'node:stream'
import { type Clock, unavailable } from '../../common/index.js'
import { requestJsonLines } from '../../common/json-lines-request.js'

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
export async function askNode<T>({ clock, connectToNode }: NodeModules, request: NodeRequest): Promise<T> {
  const { nodeId, path, body, timeoutMs, onLine } = request
  const timeout = new AbortController()
  const silent = (): Error => unavailable('nodeSilent', 'the node did not answer')
  const timer = timeoutMs === undefined ? null : clock.after(timeoutMs, () => timeout.abort(silent()))
  const signal = request.signal ? AbortSignal.any([request.signal, timeout.signal]) : timeout.signal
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
  } finally {
    timer?.cancel()
  }
}

export const composePath = (stack: string): string => `/shoal/node/compose/${encodeURIComponent(stack)}`
export const sourcePath = (volume: string): string => `/shoal/node/volume-sources/${encodeURIComponent(volume)}`
