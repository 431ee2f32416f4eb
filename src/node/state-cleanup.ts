import { type Clock, ShoalError, type Timer, unavailable } from '../common/index.js'
import type { Logger } from '../common/log.js'
import type { NetworkService } from '../overlay/index.js'
import type { Membership } from './membership.js'

const RETRY_MS = 10_000

export interface StateCleanupModules {
  readonly clock: Clock
  readonly logger: Logger
  readonly networks: Pick<NetworkService, 'clusterLeft'>
  /** Disconnects the host's running containers from the swarm's networks. */
  readonly disconnect: () => Promise<void>
  readonly node: Membership
}

/**
 * Removes the networks and files of a swarm that the node has left. That can fail, as on a full disk, and is then retried.
 * Callers hold the membership mutex.
 */
export class StateCleanup {
  /** Set while state is left over. */
  #retry: Timer | null = null

  constructor(private readonly modules: StateCleanupModules) {}

  /** @throws unavailable `cleanupFailed` */
  async run(): Promise<void> {
    const { clock, logger, networks, disconnect, node } = this.modules
    const isFirstAttempt = this.#retry === null
    this.#retry?.cancel()
    this.#retry = null
    try {
      await node.store.leave()
      await disconnect()
      await networks.clusterLeft()
      await node.store.wipe()
    } catch (caught) {
      const error = ShoalError.from(caught).message
      if (isFirstAttempt) logger.warn('failed to remove the state of the previous swarm, retrying', { error })
      if (!node.isStopping)
        this.#retry = clock.after(RETRY_MS, () => void node.exclusive(() => this.finish()).catch(() => {}))
      throw unavailable(
        'cleanupFailed',
        `this node is not part of a swarm, but the state of its previous one is not removed yet, which is retried: ${error}`,
      )
    }
  }

  /** Completes a removal that has failed. Must precede every write of a new swarm's state. */
  async finish(): Promise<void> {
    if (this.#retry !== null) await this.run()
  }

  /** The next start of the daemon continues. */
  stop(): void {
    this.#retry?.cancel()
  }
}
