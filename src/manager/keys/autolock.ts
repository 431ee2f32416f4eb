import { isKind, ShoalError } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import type { RaftNode } from '../../raft/index.js'
import type { Store } from '../store/index.js'
import { NODE_KEY } from './node-key.js'

/**
 * Keeps this manager's data key encrypted with the cluster's unlock key, and the node's own key encrypted as long as
 * that is so. Each manager follows the cluster object by itself, so all share the unlock key. One change is made at a
 * time, and the newest wins.
 *
 * The node's key is encrypted with a key derived from the data key, so no crash can separate the two. Another unlock
 * key does not change the data key, and before a data key is replaced, the node's key is stored in plaintext.
 */
export class AutolockReconciler {
  #wrapped: string
  #wanted = ''
  /** Whether the node's key is encrypted. Null if that is not known, since the last start may have been interrupted. */
  #isSealed: boolean | null = null
  #running: Promise<void> | null = null
  #stop: () => void = () => {}

  constructor(
    private readonly store: Store,
    private readonly raft: Pick<RaftNode, 'rotateKek' | 'derivedKey'>,
    private readonly sealNodeKey: (secret: Uint8Array | null) => Promise<void>,
    private readonly logger: Logger,
    /** The key that encrypts the data key now; null if none does. */
    present: Uint8Array | null,
  ) {
    this.#wrapped = hex(present)
  }

  /**
   * To be called when the store has caught up. If an earlier unlock key encrypted the data key again, and the manager
   * crashed just then, the present one would not open it.
   */
  start(): void {
    this.#stop = this.store.onCommit((commit) => {
      if (commit.reset || commit.events.some((e) => e.kind === 'cluster')) this.#reconcile()
    })
    this.#reconcile()
  }

  /**
   * The key that encrypts the data key on disk, and the one that is about to. An interrupted change may have got as far
   * as the second.
   */
  keys(): readonly Uint8Array[] {
    return [...new Set([this.#wrapped, this.#wanted])]
      .filter((k) => k !== '')
      .map((k) => new Uint8Array(Buffer.from(k, 'hex')))
  }

  async stop(): Promise<void> {
    this.#stop()
    await this.#running
  }

  #reconcile(): void {
    const cluster = this.store.view().cluster()
    if (!cluster) return
    this.#wanted = hex(cluster.unlockKey)
    this.#running ??= this.#rotate().finally(() => {
      this.#running = null
    })
  }

  async #rotate(): Promise<void> {
    try {
      while (this.#isSealed !== (this.#wrapped !== '') || this.#wrapped !== this.#wanted)
        if (this.#isSealed !== (this.#wrapped !== '')) await this.#seal()
        else await this.#wrap()
    } catch (e) {
      // The member stops. At its next start it follows the cluster object again.
      if (isKind(e, 'cancelled')) return
      this.logger.error('failed to re-encrypt the data key, retrying at the next cluster update', {
        error: ShoalError.from(e).message,
      })
    }
  }

  async #wrap(): Promise<void> {
    const next = this.#wanted
    await this.raft.rotateKek(next === '' ? null : new Uint8Array(Buffer.from(next, 'hex')))
    this.#wrapped = next
    this.logger.info(next === '' ? 'autolock disabled' : 'data key encrypted with the unlock key')
  }

  async #seal(): Promise<void> {
    const locked = this.#wrapped !== ''
    await this.sealNodeKey(locked ? this.raft.derivedKey(NODE_KEY) : null)
    this.#isSealed = locked
  }
}

const hex = (key: Uint8Array | null): string => (key ? Buffer.from(key).toString('hex') : '')
