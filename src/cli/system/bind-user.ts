import type { Duplex } from 'node:stream'
import { Exit } from '../command.js'

/**
 * Has the daemon give this connection only the rights of a user. Nothing else may be sent before this resolves.
 * @throws unless the daemon has confirmed it, so that an older daemon does not serve the user as root
 */
export function bindUser(connection: Duplex, user: string): Promise<void> {
  const path = `/shoal/access/bind?user=${encodeURIComponent(user)}`
  connection.write(`POST ${path} HTTP/1.1\r\nHost: docker\r\nContent-Length: 0\r\n\r\n`)
  return new Promise((resolve, reject) => {
    let response = ''
    const fail = (reason: string): void => {
      connection.destroy()
      reject(new Exit(1, `failed to connect as user ${JSON.stringify(user)}: ${reason}`))
    }
    const onEnd = (): void => fail('the daemon closed the connection')
    const onError = (e: Error): void => fail(e.message)
    const onData = (bytes: Buffer): void => {
      response += bytes.toString('latin1')
      if (!response.includes('\r\n\r\n')) return
      const status = response.split(' ')[1]
      if (status === '404') fail('this daemon has no users: use the socket of shoald')
      else if (status !== '204') fail(/"message":"(.*)"/.exec(response)?.[1] ?? `status ${status}`)
      else {
        connection.pause().off('data', onData).off('end', onEnd).off('error', onError)
        resolve()
      }
    }
    connection.on('data', onData).once('end', onEnd).once('error', onError)
  })
}
