import { request as plainRequest } from 'node:http'
import { request as tlsRequest } from 'node:https'
import type { Duplex } from 'node:stream'
import { agreedOnHttp2 } from '../../buildkit/wire/agreed.js'
import { Exit } from '../command.js'
import type { Target } from '../host.js'

/**
 * Opens a connection to the engine that continues as HTTP/2. On `/grpc` this side makes the calls, on `/session` the
 * engine does.
 */
export function upgraded(
  { host, tls }: Target,
  path: string,
  headers: Readonly<Record<string, string | string[]>> = {},
): Promise<Duplex> {
  const unix = /^unix:\/\/(.*)$/.exec(host)?.[1]
  const { protocol, hostname, port } = unix ? { protocol: '', hostname: '', port: '' } : new URL(host)
  const isTls = tls !== null || protocol === 'https:'
  return new Promise((resolve, reject) => {
    const request = (isTls ? tlsRequest : plainRequest)({
      method: 'POST',
      path,
      agent: false,
      ...(unix
        ? { socketPath: unix }
        : { host: hostname.replace(/^\[(.*)\]$/, '$1'), port: port || (isTls ? 2376 : 2375), ...tls }),
      headers: { Connection: 'Upgrade', Upgrade: 'h2c', ...headers },
    })
    request.once('upgrade', (_, socket: Duplex, head) => {
      if (head.length > 0) socket.unshift(head)
      resolve(agreedOnHttp2(socket))
    })
    request.once('response', (response) => {
      response.resume()
      reject(
        new Exit(
          1,
          `the daemon at ${host} does not accept builds over ${path} (status ${response.statusCode}): set DOCKER_BUILDKIT=0 for the classic builder`,
        ),
      )
    })
    request.once('error', (e) => reject(new Exit(1, `error during connect: POST ${path} at ${host}: ${e.message}`)))
    request.end()
  })
}
