import { request } from 'node:http'
import { unavailable } from '../../../common/errors.js'
import { parseJson, stringifyJson } from '../../../common/exact-json.js'
import type { HostOperations, Method } from '../contract.js'
import { DAEMON_TIMEOUT_MS, DOCKER_SOCKET, SHOAL_SOCKET } from '../options.js'

/** Calls a daemon of this host. */
export const requestEngine: HostOperations['request'] = (engine, method, path, body) =>
  requestSocket(engine === 'docker' ? DOCKER_SOCKET : SHOAL_SOCKET, method, path, body)

/** A stream of progress messages gives its last one, and an error in it the status 500. */
export function requestSocket(
  socketPath: string,
  method: Method,
  path: string,
  body?: object,
): Promise<{ status: number; body: unknown }> {
  return new Promise((resolve, reject) => {
    const fail = (caught: Error): void =>
      reject(unavailable('noResponse', `no response from the daemon at ${socketPath}: ${caught.message}`))
    const headers = body ? { 'Content-Type': 'application/json' } : {}
    // A pull or a transfer may be silent for longer.
    const timeout = path.includes('/images/') && method === 'POST' ? undefined : DAEMON_TIMEOUT_MS
    const sent = request({ socketPath, method, path, headers, timeout, agent: false }, (response) => {
      const chunks: Buffer[] = []
      response.on('data', (chunk: Buffer) => chunks.push(chunk))
      response.on('error', fail)
      response.on('end', () => resolve(parse(response.statusCode!, Buffer.concat(chunks).toString())))
    })
    sent.on('timeout', () => sent.destroy(new Error('timed out')))
    sent.on('error', fail).end(body ? stringifyJson(body) : undefined)
  })
}

function parse(status: number, text: string): { status: number; body: unknown } {
  const last = text.trim().split('\n').at(-1)!
  try {
    const body = last === '' ? null : (parseJson(last) as { error?: unknown } | null)
    return typeof body?.error === 'string' ? { status: 500, body: { message: body.error } } : { status, body }
  } catch {
    return { status: Math.max(status, 500), body: { message: text.trim() } }
  }
}
