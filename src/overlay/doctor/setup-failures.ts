import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import type { Network, NetworkUpdate } from '#proto'
import { humanDuration, ShoalError } from '../../common/index.js'
import type { OverlayContext } from '../context.js'
import type { NetworkProblem, NetworkRecord } from '../contract.js'
import { vnisOf } from '../swarm/network-entry.js'
import { problem } from './problem.js'

/** How long a failure is reported, in ms, if its cause cannot be checked again. Each new task renews it. */
const REPORTED_MS = 10 * 60_000
/** For how many networks a failure is remembered. */
const FAILURES_MAX = 256
/** Where dockerd keeps the namespaces of its overlay networks. */
const DOCKER_NETNS_DIR = '/run/docker/netns'

/** What is needed of the cluster's networks on this node. */
export interface SetupTarget {
  list(): readonly NetworkRecord[]
  expectedNetworks(ids: readonly string[]): readonly unknown[]
  ensureSwarmNetwork(network: Network): Promise<NetworkRecord>
  applyNetworkUpdate(update: NetworkUpdate): Promise<void>
}

interface Failure {
  readonly network: Network
  readonly error: ShoalError
  readonly atMs: number
  /** Whether a device with the network's VXLAN id was found then. */
  readonly hadHolder: boolean
}

/**
 * Sets up the cluster's networks on this node, and remembers those for which that failed. The node forgets such a
 * network as soon as its task is rejected, so no other check sees it.
 */
export class NetworkSetup {
  readonly #failures = new Map<string, Failure>()

  constructor(
    private readonly ctx: Pick<OverlayContext, 'native' | 'clock'>,
    private readonly target: SetupTarget,
  ) {}

  async ensure(network: Network): Promise<NetworkRecord> {
    const record = await this.#recording(network, this.target.ensureSwarmNetwork(network))
    this.#failures.delete(network.id)
    return record
  }

  async applyUpdate(update: NetworkUpdate): Promise<void> {
    const { network, networkId } = update
    const applied = this.target.applyNetworkUpdate(update)
    await (network && !update.withdrawn ? this.#recording(network, applied) : applied)
    if (this.#failures.has(networkId) && this.#isSetUp(networkId)) this.#failures.delete(networkId)
  }

  /** The networks of `ids`, or all, that cannot be set up. `repair` retries those that the managers still want here. */
  async faults(ids: readonly string[], repair: boolean): Promise<NetworkProblem[]> {
    const faults: NetworkProblem[] = []
    for (const [id, failure] of [...this.#failures]) {
      if (ids.length > 0 && !ids.includes(id)) continue
      // Setting up a network that was removed could take the VXLAN id from its successor.
      if (repair && this.target.list().some((n) => n.id === id && !n.isUnsure))
        await this.ensure(failure.network).catch(() => {}) // reported below
      const current = this.#failures.get(id)
      const found = current && !this.#isSetUp(id) ? await this.#problemOf(current) : null
      if (found) faults.push(found)
      else if (this.#failures.get(id) === current) this.#failures.delete(id)
    }
    return faults
  }

  #isSetUp(id: string): boolean {
    return this.target.expectedNetworks([id]).length > 0
  }

  async #recording<T>(network: Network, work: Promise<T>): Promise<T> {
    try {
      return await work
    } catch (e) {
      if (this.#isSetUp(network.id)) throw e // something else has failed
      const error = ShoalError.from(e)
      const hadHolder = error.code === 'overlaySetup' && (await this.#findVniOwner(network)) !== null
      this.#failures.delete(network.id)
      this.#failures.set(network.id, { network, error, hadHolder, atMs: this.ctx.clock.monotonic() })
      if (this.#failures.size > FAILURES_MAX) this.#failures.delete(this.#failures.keys().next().value!)
      throw e
    }
  }

  /** Null if the cause is gone, or the failure is too old to be trusted. */
  async #problemOf({ network, error, atMs, hadHolder }: Failure): Promise<NetworkProblem | null> {
    const about = { kind: 'setup', network: network.spec?.annotations?.name ?? network.id } as const
    const otherId = 'create the network again with another --opt com.docker.network.driver.overlay.vxlanid_list'
    if (hadHolder) {
      const holder = await this.#findVniOwner(network)
      return (
        holder &&
        problem({ ...about, cause: `cannot be set up: ${holder.cause}`, remedy: `${holder.remedy}, or ${otherId}` })
      )
    }
    const ageMs = this.ctx.clock.monotonic() - atMs
    if (ageMs > REPORTED_MS) return null
    const reason = error.message.replace(/^cannot set up overlay network \S+ on this node: /, '')
    return problem({
      ...about,
      cause: `cannot be set up (last attempt ${humanDuration(ageMs).toLowerCase()} ago): ${reason}`,
      remedy: /^VXLAN id .* in use/.test(reason)
        ? `a device in another network namespace has the id: stop the program that keeps it (lsns --type net), or ${otherId}`
        : 'correct that on the node; the next task on the network tries again',
    })
  }

  /** The device that has one of the network's VXLAN ids: on the host, or in one of dockerd's overlay networks. */
  async #findVniOwner(network: Network): Promise<{ readonly cause: string; readonly remedy: string } | null> {
    const vnis = vnisOf(network)
    const ofDocker = await readdir(DOCKER_NETNS_DIR).catch(() => []) // most hosts have no dockerd
    for (const netns of [null, ...ofDocker.map((name) => join(DOCKER_NETNS_DIR, name))]) {
      const links = await this.ctx.native.netLinks(netns).catch(() => []) // the namespace has just been removed
      const link = links.find((l) => vnis.includes(l.vni))
      if (!link) continue
      const cause = `VXLAN id ${link.vni} is in use by device ${link.name}`
      return netns === null
        ? { cause, remedy: `remove that device if nothing needs it (ip link delete ${link.name})` }
        : { cause: `${cause} in ${netns}, an overlay network of dockerd`, remedy: 'make dockerd leave its swarm' }
    }
    return null
  }
}
