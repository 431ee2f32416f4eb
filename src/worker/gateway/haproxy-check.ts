import { once } from 'node:events'
import { open } from 'node:fs/promises'
import { get, type IncomingMessage } from 'node:http'
import { CHECK_BACKEND_HEADER, CHECK_SOCKET } from './haproxy-config.js'
import { backendName } from './haproxy-maps.js'
import { BUFFER_BYTES } from './options.js'
import type { Backend } from './proxy-state.js'

interface CheckRequest {
  /** The directory of HAProxy's sockets. */
  readonly dir: string
  readonly backend: Backend
  readonly path: string
  readonly isHttps: boolean
}

/**
 * Requests a path from a backend through HAProxy, with the headers that a client's request gets. Resolves with the status;
 * null without a response.
 */
export async function sendCheck(
  { dir, backend, path, isHttps }: CheckRequest,
  signal: AbortSignal,
): Promise<number | null> {
  const host = backend.domain.replace(/^\*/, 'shoal-check')
  const headers = {
    host,
    accept: '*/*',
    'user-agent': 'Shoal-Check',
    'x-forwarded-host': host,
    'x-forwarded-proto': isHttps ? 'https' : 'http',
    [CHECK_BACKEND_HEADER]: backendName(backend.index),
  }
  // The socket is reached through a descriptor, since its path may have at most 107 bytes. The directory is gone if the
  // gateway was removed.
  await using handle = await open(dir, 'r').catch(() => null)
  if (!handle) return null
  try {
    const socketPath = `/proc/self/fd/${handle.fd}/${CHECK_SOCKET}`
    const request = get({
      socketPath,
      path,
      headers,
      agent: false,
      maxHeaderSize: BUFFER_BYTES,
      signal,
    })
    const [response] = (await once(request, 'response')) as [IncomingMessage]
    // The body is not read: it may be endless.
    request.on('error', () => {}).destroy()
    return response.statusCode ?? null
  } catch {
    // HAProxy answers for a task that fails. Its own failure is in the gateway's status.
    return null
  }
}
