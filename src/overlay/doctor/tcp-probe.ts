import { connect } from 'node:net'

/** The result of a TCP connect. "silence": no response within `timeoutMs`, or no route. */
export const probeTcp = (
  host: string,
  port: number,
  timeoutMs: number,
): Promise<'acceptance' | 'refusal' | 'silence'> =>
  new Promise((resolve) => {
    const socket = connect({ host, port, timeout: timeoutMs })
    const end = (answer: 'acceptance' | 'refusal' | 'silence'): void => {
      socket.destroy()
      resolve(answer)
    }
    socket.on('connect', () => end('acceptance'))
    socket.on('error', (e: NodeJS.ErrnoException) => end(e.code === 'ECONNREFUSED' ? 'refusal' : 'silence'))
    socket.on('timeout', () => end('silence'))
  })
