import { join } from 'node:path'
import { type SessionInfo, NodeState as WrittenState } from '#proto'
import { type Clock, type Rng, ShoalError, unavailable } from '../common/index.js'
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
import type { SwarmMembership } from './membership.js'
import { desiredOf } from './reconciler.js'
import { JOIN_TIMEOUT } from './swarm-messages.js'

const JOIN_TIMEOUT_MS = 20_000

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
  readonly node: SwarmMembership
  readonly supervisor: ManagerSupervisor
  readonly certificate: CertificateRenewer
  readonly onSessionFailed: () => void
}

/** Starts and stops the agent and, if the certificate has that role, the manager. Callers hold the membership mutex. */
export class NodeRunner {
  constructor(
    private readonly options: NodeRunnerOptions,
    private readonly deps: NodeRunnerModules,
  ) {}

  /** Resumes the membership on disk, unless that needs the unlock key. `docker info` shows the error too. */
  async resumeUnlessLocked(): Promise<void> {
    const { node, certificate } = this.deps
    certificate.logValidityError()
    try {
      await this.resume(null)
    } catch (e) {
      const isLocked = (e as ShoalError).code === 'wrongUnlockKey'
      node.status = isLocked ? 'locked' : 'error'
      node.error = isLocked ? '' : (e as Error).message
      if (!isLocked) throw e
    }
  }

  /**
   * Starts a member again. Only the log has to be read: a leader may take long to appear, and containers must not wait
   * for it.
   */
  async resume(unlockKey: Uint8Array | null): Promise<void> {
    const { node, supervisor } = this.deps
    try {
      await this.stop()
      const { key, secret } = await openNodeKey(node.identity!.key, join(this.options.dir, 'raft'), unlockKey)
      node.store.setDecryptedKey(key, secret)
      const identity = { ...node.identity!, key }
      node.identity = identity
      if (identity.role === 'manager') await supervisor.start({ kind: 'restart' }, unlockKey ? [unlockKey] : [])
      await this.startAgent()
    } catch (e) {
      await this.stop()
      throw e
    }
    node.status = 'active'
    node.error = ''
  }

  async startAgent(): Promise<void> {
    const { node, networks, clock, rng, logger, executor, endpoints, supervisor } = this.deps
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
        onFailure: this.deps.onSessionFailed,
        onRemoved: () => {
          logger.warn('this node was removed from the swarm')
          node.isRemoved = true
          node.changed.emit()
        },
      },
    )
    node.agent = agent
    node.desired = null
    await agent.start()
  }

  #onSession(info: SessionInfo): void {
    const { node, logger, certificate } = this.deps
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
    node.desired = desiredOf(info)
    node.changed.emit()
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
    try {
      await this.#stopAgent((agent) => agent.stop())
    } finally {
      await this.deps.supervisor.stop()
    }
  }

  /** Leaves the swarm, even after a partial join. `graceful`: the node's tasks are stopped first. */
  async leave(graceful: boolean): Promise<void> {
    const { node, supervisor, logger } = this.deps
    await this.#stopAgent((agent) => (graceful ? agent.leave() : agent.stop())).catch((caught: unknown) =>
      logger.warn('failed to stop the agent before leaving the swarm', { error: String(caught) }),
    )
    await supervisor.stop()
    await node.store.markLeft().catch((e: Error) => {
      // On disk the node is still a member.
      node.status = 'error'
      node.error = `failed to leave the swarm: ${e.message}`
      throw e
    })
    node.state = null
    node.identity = null
    node.status = 'inactive'
    node.error = ''
    node.isRemoved = false
    node.hasLeftovers = true
    supervisor.reset()
    await this.cleanUp()
  }

  /** Removes what a previous swarm has left. Must precede every write of a new swarm's state. @throws unavailable `cleanupFailed` */
  async cleanUp(): Promise<void> {
    const { networks, disconnect, node } = this.deps
    if (!node.hasLeftovers) return
    try {
      await node.store.leave()
      await disconnect()
      await networks.clusterLeft()
      await node.store.wipe()
      node.hasLeftovers = false
    } catch (caught) {
      throw unavailable(
        'cleanupFailed',
        `this node is not part of a swarm, but the state of its previous one is not removed yet, which is retried: ${ShoalError.from(caught).message}`,
      )
    }
  }

  async #stopAgent(end: (agent: Agent) => Promise<void>): Promise<void> {
    const { node } = this.deps
    const { agent } = node
    node.agent = null
    if (agent) await end(agent)
  }
}

/** The managers that the agent may have its session with; the one of its own process comes first. */
export const managerAddresses = (node: SwarmMembership, supervisor: ManagerSupervisor): string[] => [
  ...new Set([...(supervisor.manager ? [node.localAddress] : []), ...node.managers]),
]

/** How many managers the cluster has, including those that are joining, as far as this node knows. */
export const managerCount = (node: SwarmMembership, { manager }: ManagerSupervisor): number =>
  manager?.isStarted ? manager.status().members.length : Math.max(1, node.managers.length)
