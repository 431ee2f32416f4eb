import type { Clock } from '../../common/clock.js'
import { unavailable } from '../../common/errors.js'
import { stringifyJson } from '../../common/exact-json.js'
import type { Engine, HostOperations, Method, NodeAddress } from './contract.js'
import { TASK_LABEL, type Versioned } from './objects.js'
import { DAEMON_TIMEOUT_MS, POLL_MS } from './options.js'

/** How often an update is sent while the object's version changes. */
const UPDATE_ATTEMPTS = 10

/** A response with an error status. */
export class EngineError extends Error {
  constructor(
    message: string,
    readonly status: number,
  ) {
    super(message)
  }
}

/** The Engine API of one daemon. Paths have no version, so that each daemon uses its newest. */
export class EngineApi {
  constructor(
    private readonly host: Pick<HostOperations, 'request'>,
    private readonly engine: Engine,
  ) {}

  get = <T>(path: string): Promise<T> => this.#call('GET', path)
  post = <T>(path: string, body?: object): Promise<T> => this.#call('POST', path, body)
  delete = (path: string): Promise<unknown> => this.#call('DELETE', path)

  /** Null if the object does not exist. */
  find<T>(path: string): Promise<T | null> {
    return this.get<T>(path).catch((caught: unknown) => {
      if (caught instanceof EngineError && caught.status === 404) return null
      throw caught
    })
  }

  /** Changes the spec of a node or service, unless it is gone or `change` returns an equal spec. */
  async update<Spec extends object>(path: string, change: (spec: Spec) => Spec): Promise<void> {
    for (let attempt = 1; ; attempt++) {
      const object = await this.find<Versioned<Spec>>(path)
      if (object === null) return
      const spec = change(object.Spec)
      if (stringifyJson(spec) === stringifyJson(object.Spec)) return
      try {
        return await this.post(`${path}/update?version=${object.Version.Index}`, spec)
      } catch (caught) {
        // dockerd reports a version conflict only in the message.
        if (attempt === UPDATE_ATTEMPTS || !(caught as Error).message.includes('out of sequence')) throw caught
      }
    }
  }

  async #call<T>(method: Method, path: string, body?: object): Promise<T> {
    const response = await this.host.request(this.engine, method, path, body)
    if (response.status < 400) return response.body as T
    const message = (response.body as { message?: string } | null)?.message
    throw new EngineError(message ?? `${method} ${path}: status ${response.status}`, response.status)
  }
}

export const dockerOf = (host: HostOperations): EngineApi => new EngineApi(host, 'docker')
export const shoalOf = (host: HostOperations): EngineApi => new EngineApi(host, 'shoal')
export const filterQuery = (filters: object): string => `filters=${encodeURIComponent(stringifyJson(filters))}`
/** The path that lists the running containers of tasks. */
export const TASK_CONTAINERS = `/containers/json?${filterQuery({ label: [TASK_LABEL] })}`

/**
 * Polls until `obstacle` returns null. What it throws counts as an obstacle too, since daemons restart and elect leaders
 * meanwhile.
 *
 * @throws unavailable `timedOut`, with the last obstacle
 */
export async function poll(
  clock: Clock,
  obstacle: () => Promise<string | null>,
  timeoutMs = DAEMON_TIMEOUT_MS,
): Promise<void> {
  const deadline = clock.monotonic() + timeoutMs
  for (;;) {
    const found = await obstacle().catch((caught: Error) => caught.message)
    if (found === null) return
    if (clock.monotonic() >= deadline)
      throw unavailable('timedOut', `timed out after ${Math.round(timeoutMs / 1000)}s: ${found}`)
    await clock.sleep(POLL_MS)
  }
}

/** Runs `work` for all nodes at once. It rejects only when all have ended, with each failure under its node's name. */
export async function onNodes<N extends Pick<NodeAddress, 'hostname'>, T>(
  nodes: readonly N[],
  work: (node: N) => Promise<T>,
): Promise<T[]> {
  const results = await Promise.allSettled(nodes.map(work))
  const failures = results.flatMap((result, i) =>
    result.status === 'rejected' ? [`${nodes[i]!.hostname}: ${(result.reason as Error).message}`] : [],
  )
  if (failures.length > 0) throw unavailable('nodesFailed', failures.join('\n'))
  return results.map((result) => (result as PromiseFulfilledResult<T>).value)
}
