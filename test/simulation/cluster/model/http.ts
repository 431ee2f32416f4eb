// HTTP between the simulated gateways and containers.
import type { Behaviour, Container } from './container.js'
import type { Host } from './host.js'

export interface HttpRequest {
  readonly method: 'GET' | 'POST'
  readonly path: string
  /** Who has sent it. Only a browser accepts text/html. */
  readonly client: 'browser' | 'program' | 'shoal'
}

export interface HttpResponse {
  readonly status: number
  /** The error page of a proxy has none. */
  readonly body?: string
}

/** Answers the requests of one container. A promise that never settles is a request without a response. */
export type HttpHandler = (request: HttpRequest) => Promise<HttpResponse>

/** Returns the container of a task if it accepts a connection from this host. */
export function connect(from: Host, taskId: string): Container | null {
  const { sim } = from
  const container = sim.hosts.find((host) => host.containers.has(taskId))?.containers.get(taskId)
  if (!container?.isRunning || !container.listeningPorts?.length) return null
  return container.host === from || sim.network.connects(from.name, container.host.name) ? container : null
}

/** The HTTP servers of all containers, for `sim.state`. */
export class HttpServers {
  readonly #servers = new WeakMap<Container, { readonly handle: HttpHandler; readonly open: Set<() => void> }>()

  /** Makes a container that is starting an HTTP server. Returns the behaviour with which it answers its node's checks. */
  listen(container: Container, handle: HttpHandler): Behaviour {
    const open = new Set<() => void>()
    this.#servers.set(container, { handle, open })
    container.exited.on(() => {
      for (const close of open) close()
    })
    const serve = async (path: string, signal: AbortSignal): Promise<number | null> =>
      (await this.send(container, { method: 'GET', path, client: 'shoal' }, signal))?.status ?? null
    return { serve }
  }

  /** Resolves with null if the container exits before it has answered. @throws the signal's reason */
  send(container: Container, request: HttpRequest, signal?: AbortSignal): Promise<HttpResponse | null> {
    const { handle, open } = this.#servers.get(container)!
    const { promise, resolve, reject } = Promise.withResolvers<HttpResponse | null>()
    const close = (): void => resolve(null)
    open.add(close)
    signal?.addEventListener('abort', () => reject(signal.reason), { once: true })
    handle(request).then(resolve, reject)
    return promise.finally(() => open.delete(close))
  }

  /** The number of requests that the container has not answered yet. */
  openRequests(container: Container): number {
    return this.#servers.get(container)?.open.size ?? 0
  }
}
