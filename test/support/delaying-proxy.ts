import { connect, createServer, type Socket } from 'node:net'

/** Traffic that a `DelayingProxy` does not forward yet. */
export interface Delay {
  /** Resolves when the first matching data has arrived. */
  readonly reached: Promise<void>
  release(): void
}

/** A proxy for a Unix socket that delays chosen requests and responses, so that a test decides the outcome of a race. */
export class DelayingProxy {
  readonly #delays = new Map<RegExp, () => Promise<void>>()
  readonly #sockets = new Set<Socket>()
  readonly #server = createServer({ allowHalfOpen: true })

  static async start(path: string, target: string): Promise<DelayingProxy> {
    const proxy = new DelayingProxy()
    proxy.#server.on('connection', (client) => {
      const server = connect({ path: target, allowHalfOpen: true })
      proxy.#forward(client, server)
      proxy.#forward(server, client)
    })
    await new Promise<void>((resolve, reject) => proxy.#server.once('error', reject).listen(path, resolve))
    return proxy
  }

  /** Delays each chunk that matches, in either direction, and what follows it on its connection. */
  delay(pattern: RegExp): Delay {
    let release = (): void => {}
    const released = new Promise<void>((resolve) => {
      release = () => {
        this.#delays.delete(pattern)
        resolve()
      }
    })
    const reached = new Promise<void>((resolve) =>
      this.#delays.set(pattern, () => {
        resolve()
        return released
      }),
    )
    return { reached, release }
  }

  async stop(): Promise<void> {
    for (const socket of this.#sockets) socket.destroy()
    await new Promise((resolve) => this.#server.close(resolve))
  }

  #forward(from: Socket, to: Socket): void {
    let forwarded: Promise<unknown> = Promise.resolve()
    const next = (step: () => unknown): void => {
      forwarded = forwarded.then(step)
    }
    this.#sockets.add(from)
    from.on('data', (chunk) =>
      next(async () => {
        for (const [pattern, wait] of this.#delays) if (pattern.test(chunk.toString())) await wait()
        to.write(chunk)
      }),
    )
    from.on('end', () => next(() => to.end()))
    from.on('error', () => next(() => to.destroy()))
    from.on('close', () => this.#sockets.delete(from))
  }
}
