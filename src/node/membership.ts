import { isUnspecified, joinHostPort, parseHostPort } from '../common/host-port.js'
import { Emitter, Mutex } from '../common/index.js'
import type { NodeIdentity } from '../manager/index.js'
import type { Agent } from '../worker/index.js'
import { type NodeState, NodeStateStore } from './node-state-store.js'
import type { Desired } from './reconciler.js'

/** This host's swarm membership. The node's components share it, and change it under one mutex. */
export class SwarmMembership {
  /** The node's state as it is on disk. Null while the node is in no swarm. */
  state: NodeState | null = null
  identity: NodeIdentity | null = null
  status: 'inactive' | 'pending' | 'active' | 'error' | 'locked' = 'inactive'
  /** Why the swarm cannot be used, while the status is `error`. */
  error = ''
  agent: Agent | null = null
  /** Whether the last session message reported this node as ready. */
  isReady = false
  desired: Desired | null = null
  /** The managers have removed this node from the swarm. */
  isRemoved = false
  /** Networks or files of a previous swarm are not removed yet. */
  hasLeftovers = false
  /** Fires when agent or manager have changed one of the reconciler's facts. */
  readonly changed = new Emitter<void>()
  readonly shutdown = new AbortController()
  readonly store: NodeStateStore
  readonly #mutex = new Mutex()

  constructor(dir: string) {
    this.store = new NodeStateStore(dir)
  }

  get isStopping(): boolean {
    return this.shutdown.signal.aborted
  }

  /** Commands and the reconciler's steps run one after another. */
  exclusive<T>(fn: () => Promise<T>): Promise<T> {
    return this.#mutex.run(fn)
  }

  async saveState(state: NodeState): Promise<void> {
    this.state = state
    await this.store.saveState(state)
  }

  async saveIdentity(identity: NodeIdentity): Promise<void> {
    await this.store.saveIdentity(identity)
    this.identity = identity
  }

  /** The address of this process's own manager, which its agent prefers. */
  get localAddress(): string {
    const { listenAddress, advertiseAddress } = this.state!
    const listening = parseHostPort(listenAddress)
    return listening?.port && isUnspecified(listening.host)
      ? joinHostPort({ host: '127.0.0.1', port: listening.port })
      : listenAddress || advertiseAddress
  }

  /** The managers' addresses as sessions named them, this node's own among them. */
  get managers(): readonly string[] {
    return (this.state?.remoteManagers ?? []).map((r) => r.address)
  }

  get otherManagers(): readonly string[] {
    const own = this.state ? [this.localAddress, this.state.advertiseAddress] : []
    return this.managers.filter((a) => !own.includes(a))
  }
}
