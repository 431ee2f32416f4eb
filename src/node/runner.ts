import { join } from 'node:path'
import { type SessionInfo, NodeState as WrittenState } from '#proto'
import { type Clock, isOutOfSpace, type Rng, type ShoalError, type Timer, unavailable } from '../common/index.js'
import type { Logger } from '../common/log.js'
import { openNodeKey } from '../manager/index.js'
import type { NetworkService } from '../overlay/index.js'
import {
  type Agent,
  type AgentModules,
  type AgentOptions,
  type Executor,
  type NodeEndpoints,
  rankManagers,
} from '../worker/index.js'
import type { CertificateRenewer } from './certificate-renewer.js'
import type { ManagerSupervisor } from './manager-supervisor.js'
import type { Membership } from './membership.js'
import type { RoleManager } from './role-manager.js'
import type { StateCleanup } from './state-cleanup.js'
import { JOIN_TIMEOUT } from './swarm-messages.js'

const JOIN_TIMEOUT_MS = 20_000
const RESUME_RETRY_MS = 10_000

/** The error when no manager has answered in time. The join goes on in the background. */
export const joinTimeout = (): ShoalError => unavailable('joinTimeout', JOIN_TIMEOUT)

/** Where the node keeps its state. */
export interface NodeRunnerOptions {
  /** <data-root>/swarm */
  readonly dir: string
  /** A directory in memory, for a copy of the database while the disk is full (RecordDatabase). */
  readonly scratchDir: string
}

/** What a node of a swarm needs of its host. */
export interface HostModules {
  readonly clock: Clock
  readonly rng: Rng
  readonly logger: Logger
  readonly networks: NetworkService
  /** Disconnects the host's running containers from the swarm's networks. */
  readonly disconnect: () => Promise<void>
  readonly executor: Executor
  readonly endpoints: NodeEndpoints
}

/** What running a member of a swarm needs of the node. */
export interface NodeRunnerModules extends HostModules {
  readonly createAgent: (options: AgentOptions, modules: AgentModules) => Agent
  readonly node: Membership
  readonly supervisor: ManagerSupervisor
  readonly certificate: CertificateRenewer
  readonly role: RoleManager
  readonly cleanup: StateCleanup
}

/** Starts and stops the agent and, if the certificate has that role, the manager. Callers hold the membership mutex. */
export class NodeRunner {
  #retry: Timer | null = null

  constructor(
    private readonly options: NodeRunnerOptions,
    private readonly deps: NodeRunnerModules,
  ) {}

  /** Resumes the membership on disk. Never throws: an error is shown in `docker info`. A full disk is retried. */
  async tryResume(): Promise<void> {
    const { node, logger, certificate } = this.deps
    certificate.logValidityError()
    try {
      await this.resume(null)
    } catch (e) {
      if ((e as ShoalError).code === 'wrongUnlockKey') {
        node.status = 'locked'
        return
      }
      const { message, stack } = e as Error
      if (node.status !== 'error' || node.error !== message)
        logger.error('failed to resume swarm membership from disk', { error: stack ?? String(e) })
      node.status = 'error'
      node.error = message
      if (isOutOfSpace(e)) this.#resumeLater()
    }
  }

  #resumeLater(): void {
    const { node, clock } = this.deps
    this.#retry?.cancel()
    if (node.isStopping) return
    this.#retry = clock.after(RESUME_RETRY_MS, () => {
      void node.exclusive(async () => {
        if (node.status === 'error' && !node.isStopping) await this.tryResume()
      })
    })
  }

  /**
   * Starts a member again. Only the log has to be read: a leader may take long to appear, and containers must not wait
   * for it.
   */
  async resume(unlockKey: Uint8Array | null): Promise<void> {
    const { node, supervisor } = this.deps
    try {
      const { key, secret } = await openNodeKey(node.identity!.key, join(this.options.dir, 'raft'), unlockKey)
      node.store.setDecryptedKey(key, secret)
      const identity = { ...node.identity!, key }
      node.identity = identity
      if (identity.role === 'manager') await supervisor.start({ kind: 'restart' }, unlockKey ? [unlockKey] : [])
      // A demotion was interrupted: the log belongs to a member that the cluster has removed.
      else await supervisor.remove()
      await this.startAgent()
    } catch (e) {
      await this.stop()
      throw e
    }
    node.status = 'active'
    node.error = ''
  }

  async startAgent(): Promise<void> {
    const { node, networks, clock, rng, logger, executor, endpoints, supervisor, certificate } = this.deps
    const { nodeId } = node.identity!
    await networks.clusterJoined({ nodeId, dataPathAddress: node.state!.dataPathAddress })
    const agent = this.deps.createAgent(
      { dir: join(this.options.dir, 'worker'), scratchDir: this.options.scratchDir, nodeId },
      {
        clock,
        rng,
        logger: logger.child({ component: 'worker' }),
        executor,
        identity: () => node.identity!,
        managers: () => managerAddresses(node, supervisor),
        lastClusterSize: () => networks.memberCount(),
        endpoints,
        onSession: (info) => this.#onSession(info),
        onFailure: () => void certificate.onFailure(),
        onRemoved: () => {
          logger.warn('this node was removed from the swarm')
          void node
            .exclusive(() => this.leave(true))
            .catch((e: unknown) => logger.error('failed to leave the swarm after removal', { error: String(e) }))
        },
      },
    )
    node.agent = agent
    await agent.start()
    certificate.scheduleRenewal()
  }

  #onSession(info: SessionInfo): void {
    const { node, logger, certificate, role } = this.deps
    certificate.onAccepted()
    node.isReady = info.node?.status?.state === WrittenState.NODE_READY
    // Each worker saves its own order, so that they spread over the managers when all of them restart at once.
    const managers = node.identity?.role === 'worker' ? rankManagers(info) : info.managers
    const remoteManagers = managers.map((x) => ({ nodeId: x.nodeId, address: x.address }))
    const { state } = node
    if (state && remoteManagers.length > 0 && JSON.stringify(remoteManagers) !== JSON.stringify(state.remoteManagers))
      void node
        .saveState({ ...state, remoteManagers })
        .catch((e: unknown) => logger.error('failed to save the list of managers', { error: String(e) }))
    role.onSession(info)
  }

  /**
   * Resolves when the agent is connected and the cluster has recorded that. From then on this node's own start changes
   * its object no more.
   */
  async waitUntilReady(): Promise<void> {
    const { node, clock } = this.deps
    const deadline = clock.monotonic() + JOIN_TIMEOUT_MS
    while (!node.agent?.connected || !node.isReady) {
      if (node.isStopping || clock.monotonic() > deadline) throw joinTimeout()
      await clock.sleep(10)
    }
  }

  /** Stops agent and manager. Tasks keep running. */
  async stop(): Promise<void> {
    if (this.deps.node.isStopping) this.#retry?.cancel()
    try {
      await this.#stopAgent((agent) => agent.stop())
    } finally {
      await this.deps.supervisor.stop()
    }
  }

  /** Leaves the swarm, even after a partial join. `graceful`: the node's tasks are stopped first. */
  async leave(graceful: boolean): Promise<void> {
    const { node, supervisor, role, cleanup, logger } = this.deps
    await this.#stopAgent((agent) => (graceful ? agent.leave() : agent.stop())).catch((caught: unknown) =>
      logger.warn('failed to stop the agent before leaving the swarm', { error: String(caught) }),
    )
    await supervisor.stop()
    await node.store.markLeft().catch((e: Error) => {
      // On disk the node is still a member.
      node.status = 'error'
      node.error = `failed to leave the swarm: ${e.message}`
      this.#resumeLater()
      throw e
    })
    node.state = null
    node.identity = null
    node.status = 'inactive'
    node.error = ''
    role.reset()
    await cleanup.run()
  }

  async #stopAgent(end: (agent: Agent) => Promise<void>): Promise<void> {
    const { node, certificate } = this.deps
    certificate.stop()
    const { agent } = node
    node.agent = null
    if (agent) await end(agent)
  }
}

/** The managers that the agent may have its session with; the one of its own process comes first. */
export const managerAddresses = (node: Membership, supervisor: ManagerSupervisor): string[] => [
  ...new Set([...(supervisor.manager ? [node.localAddress] : []), ...node.managers]),
]

/** How many managers the cluster has, including those that are joining, as far as this node knows. */
export const managerCount = (node: Membership, { manager }: ManagerSupervisor): number =>
  manager?.isStarted ? manager.status().members.length : Math.max(1, node.managers.length)
