import { connect } from 'node:net'

/** The answer to a request, with its whole body. */
export interface Answer {
  readonly status: number
  /** By their names in lower case. */
  readonly headers: Readonly<Record<string, string>>
  readonly body: string
}

/** Whether a request line can hold the path as it is. */
export const isPlainPath = (path: string): boolean => /^[\x21-\x7e]+$/.test(path)

/**
 * Makes a GET request on a unix socket with HTTP/1.0, where the answer ends with the connection. Most commands need no
 * more, and loading Node's own HTTP client would take as long as they run.
 */
export const getOnce = (socketPath: string, path: string): Promise<Answer> =>
  new Promise((resolve, reject) => {
    const socket = connect(socketPath)
    const parts: Buffer[] = []
    socket.on('error', reject)
    socket.on('data', (b: Buffer) => parts.push(b))
    socket.on('end', () => {
      const all = Buffer.concat(parts)
      const end = all.indexOf('\r\n\r\n')
      const head = all.toString('latin1', 0, Math.max(end, 0))
      const status = Number(/^HTTP\/1\.[01] (\d{3})/.exec(head)?.[1])
      const headers: Record<string, string> = {}
      for (const line of head.split('\r\n').slice(1))
        headers[line.slice(0, line.indexOf(':')).toLowerCase()] = line.slice(line.indexOf(':') + 1).trim()
      const length = Number(headers['content-length'] ?? 0)
      if (!status || all.length - end - 4 < length) reject(new Error('the answer was cut short'))
      else resolve({ status, headers, body: all.toString('utf8', end + 4) })
    })
    socket.write(`GET ${path} HTTP/1.0\r\nHost: docker\r\n\r\n`)
  })
