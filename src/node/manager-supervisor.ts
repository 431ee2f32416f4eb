import { join } from 'node:path'
import { type Clock, isOutOfSpace, type Rng, ShoalError } from '../common/index.js'
import type { Logger } from '../common/log.js'
import { removeTree } from '../common/remove-tree.js'
import type { Manager, ManagerModules, ManagerOptions } from '../manager/index.js'
import type { NetworkService } from '../overlay/index.js'
import { forgetRaftState } from '../raft/index.js'
import { bindAddress } from './addresses.js'
import { type ClusterEvent, watchClusterEvents } from './cluster-events.js'
import { diskFullMessage, hasLogSpace } from './disk-space.js'
import type { SwarmMembership } from './membership.js'
import type { ManagerState } from './reconciler.js'
import { RAFT_LOG_MISSING } from './swarm-messages.js'

/** Where the manager keeps its state, and how fast its Raft clock ticks. */
export interface ManagerSupervisorOptions {
  /** <data-root>/swarm */
  readonly dir: string
  /** A tick of Raft, in ms. */
  readonly tickMs: number
}

export interface ManagerSupervisorModules {
  readonly clock: Clock
  readonly rng: Rng
  readonly logger: Logger
  readonly publish: (event: ClusterEvent) => void
  readonly createManager: (options: ManagerOptions, modules: ManagerModules) => Manager
  readonly secretDriver: NonNullable<ManagerModules['secretDriver']>
  readonly networks: Pick<NetworkService, 'addJoiningPeer'>
  readonly node: SwarmMembership
}

/**
 * Starts and stops this node's manager, and records its state. Callers hold the membership mutex.
 *
 * A failed write is final for a Raft member (docs/internals/raft.md, "Guarantees"): only reading the log again shows what it
 * holds. So each start creates a new manager.
 */
export class ManagerSupervisor {
  #state: ManagerState = 'absent'
  #manager: Manager | null = null
  /** Ends the publishing of cluster events. */
  #events: AbortController | null = null
  #writeError: ShoalError | null = null
  #failure = ''
  #unlockKeys: readonly Uint8Array[] = []
  /** Of the last manager, which may have stopped. */
  #onDemoted: (() => void) | null = null

  constructor(
    private readonly options: ManagerSupervisorOptions,
    private readonly deps: ManagerSupervisorModules,
  ) {}

  /** The running manager. Null if this node is not a manager, or if its manager cannot run now. */
  get manager(): Manager | null {
    return this.#manager
  }

  /** Why this node's manager does not run; empty while it does, or when there is none. */
  get failure(): string {
    return this.#manager?.isStarted ? '' : this.#failure
  }

  get state(): ManagerState {
    return this.#state
  }

  /** The keys that may have encrypted the data key on disk; empty if none has. */
  get unlockKeys(): readonly Uint8Array[] {
    return this.#manager?.unlockKeys() ?? this.#unlockKeys
  }

  /** A restart only reads the log, and does not wait for a quorum. It resolves also without a log, and on a full disk. */
  async start(
    bootstrap: ManagerOptions['bootstrap'],
    unlockKeys: readonly Uint8Array[],
    signal: AbortSignal = this.deps.node.shutdown.signal,
  ): Promise<void> {
    const { node, logger } = this.deps
    this.#unlockKeys = unlockKeys
    try {
      await this.#start(bootstrap, unlockKeys[0] ?? null, signal)
      this.#failure = ''
    } catch (caught) {
      const error = ShoalError.from(caught)
      if (error.code === 'wrongUnlockKey' && unlockKeys.length > 1)
        return this.start(bootstrap, unlockKeys.slice(1), signal)
      if (bootstrap.kind !== 'restart') throw error
      if (isOutOfSpace(error)) return this.#onDiskFull(error)
      this.#failure = error.message
      if (error.code !== 'noRaftState') throw error
      this.reset()
      if (node.otherManagers.length === 0) logger.error('this manager cannot start', { error: RAFT_LOG_MISSING })
      else
        logger.warn(
          'manager has no Raft log after an interrupted promotion or demotion: requesting its role from the other managers',
        )
    }
  }

  async #start(
    bootstrap: ManagerOptions['bootstrap'],
    unlockKey: Uint8Array | null,
    signal: AbortSignal,
  ): Promise<void> {
    signal.throwIfAborted()
    const { node, clock, rng, logger, publish, secretDriver } = this.deps
    const { advertiseAddress } = node.state!
    const listenAddress = bindAddress(node.state!)
    const manager = this.deps.createManager(
      { ...this.options, identity: node.identity!, listenAddress, advertiseAddress, bootstrap, unlockKey },
      {
        ...{ clock, rng, secretDriver, logger: logger.child({ component: 'manager' }) },
        addJoiningPeer: (peer) => this.deps.networks.addJoiningPeer(peer),
        sealNodeKey: (secret) => node.store.sealWith(secret),
        onDemoted: (listener) => {
          this.#onDemoted = listener
        },
      },
    )
    const report = (state: ManagerState, error: ShoalError | null): void => {
      if (this.#manager !== manager || this.#state === 'removed') return
      if (state === 'removed') logger.warn('this manager was removed from the raft cluster')
      this.#state = state
      this.#writeError = error
      node.changed.emit()
    }
    manager.onRemoved(() => report('removed', null))
    manager.onFailed((error) => report('failed', error))
    const before = this.#state
    this.#manager = manager
    this.#state = 'running'
    const abort = (): void => void manager.stop().catch(() => {}) // `start` rejects too
    signal.addEventListener('abort', abort)
    try {
      await manager.start()
    } catch (e) {
      // Once it has joined, the others may count on its log. So the next attempt is a restart.
      const hasJoined = bootstrap.kind === 'join' && manager.isStarted
      if (hasJoined) this.#unlockKeys = manager.unlockKeys()
      if (this.state !== 'removed') this.#state = hasJoined ? 'stopped' : before
      this.#manager = null
      throw e
    } finally {
      signal.removeEventListener('abort', abort)
    }
    // Only now, so that replayed log entries give no events.
    this.#events = new AbortController()
    watchClusterEvents(manager.control, { clock, logger, publish }, this.#events.signal).catch((e: unknown) =>
      logger.error('cluster event stream failed', { error: String(e) }),
    )
  }

  async stopAfterFailure(): Promise<void> {
    const error = this.#writeError!
    this.#unlockKeys = this.unlockKeys
    // The stop can take seconds, and clients get the cause meanwhile.
    await Promise.all([this.stop(), isOutOfSpace(error) ? this.#onDiskFull(error) : this.#onDiskError(error)])
  }

  async #onDiskError(error: Error): Promise<void> {
    this.#state = 'diskError'
    this.#failure = `${error.message}; repair the disk and restart shoald`
    this.deps.logger.error('this manager stopped until shoald is restarted', { error: error.message })
  }

  async #onDiskFull({ message: error }: Error): Promise<void> {
    const { dir } = this.options
    this.#state = 'diskFull'
    this.#failure = await diskFullMessage(dir)
    this.deps.logger.error('disk is full: manager stopped and will restart once there is space', { dir, error })
  }

  async checkSpace(): Promise<void> {
    const { dir } = this.options
    if (!(await hasLogSpace(dir))) return
    this.deps.logger.info('disk space is available: restarting manager', { dir })
    this.#state = 'stopped'
  }

  async stop(): Promise<void> {
    const manager = this.#manager
    this.#manager = null
    this.#failure = ''
    if (this.#state !== 'removed') this.#state = 'stopped'
    this.#events?.abort()
    await manager?.stop()
  }

  /** Stops the manager for good, and removes its log, keys and history. */
  async remove({ isDemoted = false } = {}): Promise<void> {
    this.#state = 'removed'
    await this.stop()
    // The key that encrypts the node's private key is removed with the log.
    await this.deps.node.store.sealWith(null)
    if (isDemoted) this.#onDemoted?.()
    this.#onDemoted = null
    await forgetRaftState(join(this.options.dir, 'raft'))
    await removeTree(join(this.options.dir, 'history'))
    this.reset()
  }

  /** To be called when the log is gone. */
  reset(): void {
    this.#state = 'absent'
    this.#failure = ''
    this.#unlockKeys = []
    this.#onDemoted = null
  }
}
