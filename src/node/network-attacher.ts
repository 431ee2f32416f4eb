import { join } from 'node:path'
import { notAttachable } from '../api/index.js'
import {
  type Clock,
  isKind,
  newObjectId,
  parseWithChecksum,
  type ShoalError,
  shortId,
  stringifyWithChecksum,
  unavailable,
  unlessAborted,
} from '../common/index.js'
import type { Logger } from '../common/log.js'
import { readIfPresent, writeDurable } from '../common/state-files.js'
import type { AttachmentClient } from '../manager/index.js'
import type { EndpointRecord, JoinRequest, NetworkService } from '../overlay/index.js'

/** Initial backoff between detach attempts, in ms. */
const DETACH_MIN_MS = 500
const DETACH_MAX_MS = 30_000

/** What this needs of the daemon. */
export interface NetworkAttacherModules {
  readonly clock: Clock
  readonly logger: Logger
  /** Aborted as soon as the daemon begins to stop. From then on no manager's answer is waited for. */
  readonly stopping: AbortSignal
  /** How to reach the managers; null while this node is in no swarm. */
  readonly managers: () => { readonly client: AttachmentClient; readonly nodeId: string } | null
  /** Also true during the daemon's start, before the node has read its swarm state. */
  readonly mayBeInSwarm: () => boolean
  /** The sandbox's container. Service tasks are skipped: their addresses come with the assignment. */
  readonly container: (
    sandboxId: string,
  ) => { readonly name: string; readonly hostname?: string; readonly isTask: boolean } | null
}

/**
 * Wraps the host's network service. Before a standalone container joins a swarm network, it requests an address from
 * the managers, and releases it afterwards. An attachment is persisted before it is requested, so a crash leaks none:
 *
 *     held     the container is on the network, or is about to join it
 *     leaving  the container has left; the detach is retried until a manager acknowledges it
 */
export class NetworkAttacher {
  /** From "sandbox network" to the id of the attachment's task. */
  readonly #held = new Map<string, string>()
  readonly #leaving = new Set<string>()
  readonly #file: string
  #saving: Promise<void> = Promise.resolve()
  readonly #stop = new AbortController()

  private constructor(
    dir: string,
    private readonly inner: NetworkService,
    private readonly deps: NetworkAttacherModules,
  ) {
    this.#file = join(dir, 'attachments.json')
  }

  static wrap(dir: string, inner: NetworkService, modules: NetworkAttacherModules): NetworkService {
    const attached = new NetworkAttacher(dir, inner, modules)
    const overrides: Partial<NetworkService> = {
      start: (keep) => attached.#start(keep),
      stop: () => attached.#shutdown(),
      join: (sandboxId, networkId, request) => attached.#join(sandboxId, networkId, request),
      fetchSwarmNetwork: (name) => attached.#fetch(name),
      leave: async (sandboxId, networkId) => {
        await inner.leave(sandboxId, networkId)
        await attached.#release((key) => key === keyOf(sandboxId, networkId))
      },
      deleteSandbox: async (id) => {
        await inner.deleteSandbox(id)
        await attached.#release((key) => key.startsWith(`${id} `))
      },
      clusterLeft: async () => {
        await inner.clusterLeft()
        await attached.#clear()
      },
    }
    return new Proxy(inner, {
      get(target, property) {
        const value = overrides[property as keyof NetworkService] ?? target[property as keyof NetworkService]
        return typeof value === 'function' ? value.bind(target) : value
      },
    })
  }

  async #start(keep: ReadonlySet<string>): Promise<void> {
    const found = parseWithChecksum<{ held?: Record<string, string>; leaving?: string[] }>(
      (await readIfPresent(this.#file)) ?? '{}',
    )
    for (const [key, task] of Object.entries(found.held ?? {})) this.#held.set(key, task)
    await this.inner.start(keep)
    for (const task of found.leaving ?? []) this.#leave(task)
    await this.#release((key) => {
      const [sandboxId, networkId] = key.split(' ') as [string, string]
      return !keep.has(sandboxId) || !this.inner.endpoints(networkId).some((e) => e.sandboxId === sandboxId)
    })
  }

  async #shutdown(): Promise<void> {
    this.#stop.abort()
    await this.#saving
    await this.inner.stop()
  }

  async #fetch(name: string): Promise<void> {
    const managers = this.deps.managers()
    if (!managers) {
      if (this.deps.mayBeInSwarm()) throw unavailable('noManager', `network ${name} needs a manager: none is reachable`)
      return
    }
    const network = await unlessAborted(managers.client.network(name), this.deps.stopping)
    if (!network) return
    if (!network.spec?.attachable) throw notAttachable(name)
    await this.inner.ensureSwarmNetwork(network)
  }

  async #join(sandboxId: string, networkId: string, request: JoinRequest): Promise<EndpointRecord> {
    const network = this.inner.findNetwork(networkId)
    const container = network.scope === 'swarm' ? this.deps.container(sandboxId) : null
    // A container that is on the network already is refused there, and keeps its address.
    const isOn = this.inner.endpoints(networkId).some((e) => e.sandboxId === sandboxId)
    if (!container || container.isTask || isOn) return this.inner.join(sandboxId, networkId, request)
    const managers = this.deps.managers()
    if (!managers)
      throw unavailable('notInSwarm', `network ${network.name} belongs to a swarm, which this node is not part of`)
    this.deps.stopping.throwIfAborted()
    const key = keyOf(sandboxId, networkId)
    const taskId = newObjectId()
    this.#held.set(key, taskId)
    try {
      await this.#save()
      const asked = managers.client.attach({
        network: network.id,
        containerId: sandboxId,
        nodeId: managers.nodeId,
        addresses: [request.ipv4Address, request.ipv6Address].filter((a): a is string => a !== undefined),
        aliases: [
          ...new Set([container.name, ...(request.aliases ?? []), shortId(sandboxId), container.hostname ?? '']),
        ].filter(Boolean),
        taskId,
      })
      const { taskId: given, attachment } = await unlessAborted(asked, this.deps.stopping).catch((caught: unknown) => {
        if (isKind(caught, 'forbidden') && (caught as ShoalError).code !== 'addressInUse')
          throw notAttachable(network.name)
        throw caught
      })
      if (given !== taskId) {
        // A manager of an older version chooses the address itself.
        this.#held.set(key, given)
        await this.#save()
      }
      const addressOf = (isV6: boolean) =>
        attachment?.addresses.find((a) => a.includes(':') === isV6)?.replace(/\/\d+$/, '')
      const [v4, v6] = [addressOf(false), addressOf(true)]
      const addresses = { ...(v4 ? { ipv4Address: v4 } : {}), ...(v6 ? { ipv6Address: v6 } : {}) }
      const join = async (): Promise<EndpointRecord> => {
        if (attachment?.network) await this.inner.ensureSwarmNetwork(attachment.network)
        return this.inner.join(sandboxId, networkId, { ...request, ...addresses })
      }
      // The withdrawal that follows the container's previous detach can arrive between the two calls.
      return await join().catch((caught: unknown) => (isKind(caught, 'notFound') ? join() : Promise.reject(caught)))
    } catch (caught) {
      // If the daemon stops, a manager may still allocate the address. The next start releases it.
      if (!this.deps.stopping.aborted) await this.#release((k) => k === key)
      throw caught
    }
  }

  /** Does not wait for the managers, since a container must be able to stop without them. */
  async #release(matches: (key: string) => boolean): Promise<void> {
    const gone = [...this.#held].filter(([key]) => matches(key))
    if (gone.length === 0) return
    for (const [key, task] of gone) {
      this.#held.delete(key)
      this.#leave(task)
    }
    await this.#save()
  }

  #leave(task: string): void {
    this.#leaving.add(task)
    void this.#detach(task).catch((error: unknown) => {
      if (!this.#stop.signal.aborted)
        this.deps.logger.error('failed to release network attachment', { taskId: task, error: String(error) })
    })
  }

  async #detach(task: string): Promise<void> {
    for (let waitMs = DETACH_MIN_MS; this.#leaving.has(task); waitMs = Math.min(DETACH_MAX_MS, waitMs * 2)) {
      try {
        const managers = this.deps.managers()
        if (managers) {
          await managers.client.detach(task)
          break
        }
      } catch (caught) {
        // Retry only if no manager responded: a rejection would be repeated.
        if (!isKind(caught, 'unavailable')) {
          this.deps.logger.warn('manager rejected network detach', { taskId: task, error: String(caught) })
          break
        }
      }
      await this.deps.clock.sleep(waitMs, this.#stop.signal)
    }
    this.#leaving.delete(task)
    await this.#save()
  }

  async #clear(): Promise<void> {
    this.#held.clear()
    this.#leaving.clear()
    await this.#save()
  }

  #save(): Promise<void> {
    const write = (): Promise<void> =>
      writeDurable(
        this.#file,
        stringifyWithChecksum({ held: Object.fromEntries(this.#held), leaving: [...this.#leaving] }),
      )
    const saved = this.#saving.then(write)
    this.#saving = saved.catch(() => {}) // whoever asked for the write gets the error
    return saved
  }
}

const keyOf = (sandboxId: string, networkId: string): string => `${sandboxId} ${networkId}`
