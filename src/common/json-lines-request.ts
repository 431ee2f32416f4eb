import { request } from 'node:http'
import type { Duplex } from 'node:stream'
import { ShoalError } from './errors.js'

/**
 * Sends a request to another node by a connection of its own, and returns the objects of its response one by one. If the
 * node refuses, it throws that error.
 */
export async function* requestJsonLines(
  connection: Duplex,
  method: 'GET' | 'POST',
  path: string,
  signal: AbortSignal,
  body?: object,
): AsyncGenerator<Record<string, unknown>> {
  const end = (): void => void connection.destroy()
  signal.addEventListener('abort', end, { once: true })
  try {
    // A request on a connection that is closed already would never end.
    signal.throwIfAborted()
    if (connection.destroyed) throw new ShoalError('unavailable', 'nodeSilent', 'the node has closed the connection')
    const response = await new Promise<import('node:http').IncomingMessage>((resolve, reject) => {
      const headers = { host: 'node', connection: 'close', ...(body && { 'content-type': 'application/json' }) }
      request({ createConnection: () => connection, method, path, headers })
        .on('response', resolve)
        .on('error', reject)
        .end(body && JSON.stringify(body))
    })
    let rest = ''
    response.setEncoding('utf8')
    for await (const text of response as AsyncIterable<string>) {
      const lines = (rest + text).split('\n')
      rest = lines.pop()!
      for (const line of lines) if (line.trim() !== '') yield parsed(line, response.statusCode ?? 0)
    }
    if (rest.trim() !== '') yield parsed(rest, response.statusCode ?? 0)
  } finally {
    signal.removeEventListener('abort', end)
    connection.destroy()
  }
}

function parsed(line: string, status: number): Record<string, unknown> {
  const object = JSON.parse(line) as Record<string, unknown>
  if (status >= 400)
    throw new ShoalError('unavailable', 'nodeRefused', String(object.message ?? `status ${status}`), { status })
  return object
}
