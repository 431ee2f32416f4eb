import { request as httpRequest } from 'node:http'
import type { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { text } from 'node:stream/consumers'
import { withHttp2Alpn } from '../../buildkit/wire/alpn.js'
import { Api, refusal } from '../api.js'
import { Exit } from '../command.js'
import { readOptionalConfig } from '../config-file.js'
import type { Target } from '../host.js'

/**
 * Opens a connection to the engine that continues as HTTP/2. On `/grpc` this side makes the calls, on `/session` the
 * engine does.
 */
export function dialHttp2(
  target: Target,
  path: string,
  headers: Readonly<Record<string, string | string[]>> = {},
): Promise<Duplex> {
  const { host, dialer } = new Api(target)
  return new Promise((resolve, reject) => {
    const request = httpRequest({
      method: 'POST',
      path,
      createConnection: () => dialer.dial() as Socket,
      headers: {
        ...readOptionalConfig().HttpHeaders,
        Host: dialer.authority,
        Connection: 'Upgrade',
        Upgrade: 'h2c',
        ...headers,
      },
    })
    request.once('upgrade', (_, socket: Duplex, head) => {
      if (head.length > 0) socket.unshift(head)
      resolve(withHttp2Alpn(socket))
    })
    request.once('response', (response) => {
      const { statusCode: status } = response
      if (status === 401 || status === 403)
        return void text(response).then((body) => reject(refusal(status, body, `POST ${path}`)), reject)
      response.resume()
      reject(
        new Exit(
          1,
          `the daemon at ${host} does not accept builds over ${path} (status ${status}): set DOCKER_BUILDKIT=0 for the classic builder`,
        ),
      )
    })
    request.once('error', (e) => reject(new Exit(1, `error during connect: POST ${path} at ${host}: ${e.message}`)))
    request.end()
  })
}
