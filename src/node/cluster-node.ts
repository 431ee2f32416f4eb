import type { NodeNetworkStatus } from '#proto'
import type {
  ClusterBackend,
  ClusterState,
  SwarmInitRequest,
  SwarmJoinRequest,
  SwarmMoveRequest,
  SwarmRestoreRequest,
} from '../api/index.js'
import { hostOf } from '../common/host-port.js'
import { conflict, notFound, type ShoalError, unauthorized, unavailable } from '../common/index.js'
import {
  type AttachmentClient,
  type CaClient,
  type ControlApi,
  formatUnlockKey,
  localAttachments,
  type Manager,
  type ManagerModules,
  type ManagerOptions,
  type Monitoring,
  type NodeProxy,
  parseUnlockKey,
  remoteAttachments,
} from '../manager/index.js'
import type { Agent, AgentModules, AgentOptions, ImageDistribution, SwarmContext } from '../worker/index.js'
import { AddressMonitor } from './address/address-monitor.js'
import { bindAddress } from './addresses.js'
import { CertificateRenewer } from './certificate-renewer.js'
import type { ClusterEvent } from './cluster-events.js'
import { DataPathMonitor } from './data-path-monitor.js'
import { DisasterRecovery } from './disaster-recovery.js'
import { SwarmJoin } from './join.js'
import { ManagerSupervisor } from './manager-supervisor.js'
import { SwarmMembership } from './membership.js'
import { type Facts, Reconciler } from './reconciler.js'
import { type HostModules, managerAddresses, managerCount, NodeRunner } from './runner.js'
import { IS_WORKER, LOCKED, NOT_IN_SWARM, RAFT_LOG_MISSING, WRONG_UNLOCK_KEY } from './swarm-messages.js'

/** Where the node keeps its state, and how fast its Raft clock ticks. */
export interface ClusterNodeOptions {
  /** <data-root>/swarm */
  readonly dir: string
  /** A directory in memory, for a copy of the database while the disk is full (RecordDatabase). */
  readonly scratchDir: string
  readonly defaultAdvertiseAddr: string
  /** A tick of Raft, in ms. */
  readonly tickMs: number
}

/** What the node needs of the daemon. */
export interface ClusterNodeModules extends HostModules {
  readonly images: Pick<ImageDistribution, 'fetch' | 'has'>
  readonly publish: (event: ClusterEvent) => void
  readonly secretDriver: NonNullable<ManagerModules['secretDriver']>
  readonly ca: CaClient
  readonly createManager: (options: ManagerOptions, modules: ManagerModules) => Manager
  readonly createAgent: (options: AgentOptions, modules: AgentModules) => Agent
}

/**
 * This host's membership in a swarm: an agent always, a manager where its certificate says so.
 *
 * The commands are in `join.ts` and `disaster-recovery.ts`. What the node does by itself is decided in `reconciler.ts`.
 *
 * The table shows what each step leaves on the disk (<data-root>/swarm), and what the next start does if the daemon died
 * then. `node.json` says that the node is in a swarm, and the certificate says in which role:
 *
 *     | of            | after the step            | on disk                               | next start                                          |
 *     |---------------|---------------------------|---------------------------------------|-----------------------------------------------------|
 *     | init          | log made                  | raft/                                 | in no swarm, remains removed; `init` works          |
 *     |               | certificate written       | raft/, certificate                    | the same                                            |
 *     |               | `node.json` written       | all                                   | the swarm's manager                                 |
 *     | join          | key made                  | swarm.joining                         | in no swarm; `join` again makes it the same node    |
 *     |               | certificate written       | the same, certificate                 | the same, remains removed                           |
 *     |               | `node.json` written       | certificate, node.json                | a worker goes on; a manager asks for its role, joins|
 *     | .. as manager | log begun                 | the same, a learner's log             | goes on as that learner                             |
 *     |               | joined                    | all                                   | a manager                                           |
 *     | promotion     | key of the new certificate| all of a worker, a second key         | a worker; that key is removed, and it asks again    |
 *     |               | certificate written       | a manager's certificate, no log       | asks for its role and joins                         |
 *     |               | log begun, joined         | as for a join                         | as for a join                                       |
 *     | demotion      | the others removed it     | a manager's certificate, its log      | they say so: a worker                               |
 *     |               | log removed               | a manager's certificate, no log       | asks for its role: a worker                         |
 *     |               | or certificate written    | a worker's certificate, a log         | the log is removed                                  |
 *     | leave         | tasks stopped             | all                                   | a member as before; `leave` again                   |
 *     |               | `node.json` renamed       | certificate, logs, networks           | in no swarm, remains removed                        |
 *     |               | networks left, rest wiped | less of them                          | the same                                            |
 */
export class ClusterNode implements ClusterBackend {
  readonly #node: SwarmMembership
  readonly #supervisor: ManagerSupervisor
  readonly #certificate: CertificateRenewer
  readonly #reconciler: Reconciler
  readonly #runner: NodeRunner
  readonly #swarmJoin: SwarmJoin
  readonly #recovery: DisasterRecovery
  readonly #addresses: AddressMonitor
  readonly #dataPath: DataPathMonitor

  constructor(
    options: ClusterNodeOptions,
    private readonly deps: ClusterNodeModules,
  ) {
    const node = new SwarmMembership(options.dir)
    const supervisor = new ManagerSupervisor({ dir: options.dir, tickMs: options.tickMs }, { ...deps, node })
    const shared = { ...deps, node, supervisor }
    const certificate = new CertificateRenewer(shared)
    this.#node = node
    this.#supervisor = supervisor
    this.#certificate = certificate
    this.#addresses = new AddressMonitor({
      ...shared,
      managerCount: () => managerCount(node, supervisor),
      move: (request) => this.#recovery.move(request).finally(() => node.changed.emit()),
      resume: async () => this.#reconciler.retry('resume', 'startManager'),
    })
    this.#dataPath = new DataPathMonitor(shared)
    for (const monitor of [this.#addresses, this.#dataPath]) monitor.onChange(() => node.agent?.updateDescription())
    const onSessionFailed = (): void =>
      void certificate.onFailure().then(() => certificate.isOutsideValidity && this.#reconciler.retry('renew'))
    this.#runner = new NodeRunner(options, { ...shared, certificate, onSessionFailed })
    this.#swarmJoin = new SwarmJoin(options, { ...shared, certificate, runner: this.#runner })
    this.#recovery = new DisasterRecovery(options.dir, { ...shared, runner: this.#runner, swarmJoin: this.#swarmJoin })
    this.#reconciler = new Reconciler({
      ...deps,
      exclusive: (fn) => node.exclusive(fn),
      facts: () => this.#facts(),
      steps: {
        cleanUp: () => this.#runner.cleanUp(),
        leave: () => this.#runner.leave(true),
        resume: () => this.#runner.resumeUnlessLocked(),
        removeManager: async () => {
          await supervisor.remove({ isDemoted: true })
          if (node.identity!.role === 'worker' || node.desired?.role !== 'manager') return
          // That may be from the removed manager's outdated store.
          node.desired = null
          node.agent?.reconnect()
        },
        stopManager: () => supervisor.stopAfterFailure(),
        checkSpace: () => supervisor.checkSpace(),
        startManager: (signal) => supervisor.start({ kind: 'restart' }, supervisor.unlockKeys, signal),
        renew: (signal) => certificate.renew(signal),
        joinRaft: (signal) => supervisor.start({ kind: 'join', remotes: node.otherManagers }, [], signal),
      },
    })
    node.changed.on(() => void this.#reconciler.wake())
  }

  #facts(): Facts {
    const { identity, desired, agent, status, hasLeftovers, isRemoved, otherManagers } = this.#node
    return {
      ...{ desired, hasLeftovers, isRemoved },
      certificate: identity,
      renewalInMs: this.#certificate.renewalInMs,
      manager: this.#supervisor.state,
      hasAgent: agent !== null,
      isLocked: status === 'locked',
      knowsOtherManagers: otherManagers.length > 0,
    }
  }

  /** Resumes the stored membership. On failure `docker info` shows the error, and the engine runs on. */
  async start(): Promise<void> {
    const { store } = this.#node
    await this.#recovery.finishRestore()
    const found = await store.load()
    if (found) {
      await store.removeJoiningKey()
      this.#node.state = found.state
      this.#node.identity = found.identity
      await this.#addresses.check()
    } else if (await store.hasLeftovers()) {
      this.deps.logger.warn(
        'swarm init, join or leave was interrupted: removing leftover state; this node is not part of a swarm',
      )
      this.#node.hasLeftovers = true
    }
    await this.#reconciler.wake()
    this.#addresses.start()
    this.#dataPath.start()
  }

  async stop(): Promise<void> {
    this.#node.shutdown.abort(unavailable('stopping', 'this manager is shutting down'))
    this.#addresses.stop()
    this.#dataPath.stop()
    this.#reconciler.stop()
    await this.#node
      .exclusive(() => this.#runner.stop())
      .catch((e: unknown) => this.deps.logger.error('failed to stop the swarm node', { error: String(e) }))
    await this.#node.store.idle()
  }

  /** Call it before `stop` if the node's tasks keep running. */
  async announceRestart(): Promise<void> {
    await this.#node.agent?.announceRestart()
  }

  // ---------------------------------------------------------------------------------------------- state

  #status(): Pick<SwarmMembership, 'status' | 'error'> {
    const node = this.#node
    const lacksLog =
      node.status === 'active' && node.identity?.role === 'manager' && this.#supervisor.state === 'absent'
    return lacksLog && node.otherManagers.length === 0 ? { status: 'error', error: RAFT_LOG_MISSING } : node
  }

  state(): ClusterState {
    const { identity, state, agent } = this.#node
    const { status, error } = this.#status()
    const manager = this.#supervisor.manager?.isStarted ? this.#supervisor.manager : null
    const { validityError: trouble } = this.#certificate
    const missingAddress = this.#addresses.missing
    return {
      localNodeState: status === 'active' && trouble !== '' ? 'error' : status,
      nodeId: identity?.nodeId ?? '',
      nodeAddress: hostOf(state?.advertiseAddress ?? ''),
      dataPathAddress: state?.dataPathAddress,
      isBehindNat: state?.isBehindNat,
      controlAvailable: manager !== null,
      ...(agent && !agent.connected && { isDisconnected: true }),
      ...(missingAddress && { missingAddress }),
      error: error || this.#supervisor.failure || trouble,
      remoteManagers: manager
        ? manager
            .status()
            .members.filter((x) => !x.learner)
            .map((x) => ({ nodeId: x.nodeId, address: x.address }))
        : (state?.remoteManagers ?? []),
    }
  }

  /** The part of the node's description that concerns its swarm; null while it is in none. */
  membership(): { nodeId: string; ca: string; cert: string; dataPathAddress: string; isBehindNat: boolean } | null {
    const { identity, state } = this.#node
    if (!identity || !state) return null
    const { nodeId, ca, cert } = identity
    return { nodeId, ca, cert, dataPathAddress: state.dataPathAddress, isBehindNat: state.isBehindNat ?? false }
  }

  /** The part of the node's description that concerns its addresses and the data path. */
  networkStatus(): NodeNetworkStatus {
    const changedMs = this.#node.state?.addressChangedMs
    return {
      ...this.#dataPath.status,
      missingAddress: this.#addresses.missing?.report ?? null,
      addressChangedAt: changedMs ? { seconds: Math.floor(changedMs / 1000), nanos: 0, clockOffsetMs: 0 } : null,
    }
  }

  /** What the exchange of images with other nodes needs to know of this one; null while it is in no swarm. */
  place(): SwarmContext | null {
    const { identity, state, status } = this.#node
    if (!identity || !state || status === 'locked') return null
    return {
      nodeId: identity.nodeId,
      identity,
      listenHost: hostOf(bindAddress(state)),
      managers: managerAddresses(this.#node, this.#supervisor),
      extraPingTimeoutMs: this.#node.agent?.extraPingTimeoutMs,
    }
  }

  // ---------------------------------------------------------------------------------------------- cluster clients

  control(): ControlApi {
    const { status, error } = this.#status()
    const { manager, failure: trouble } = this.#supervisor
    if (manager) return manager.control
    if (status === 'locked') throw unavailable('locked', LOCKED)
    if (trouble) throw unavailable('managerDown', `the manager on this node does not run: ${trouble}`)
    if (status === 'error') throw unavailable('swarmError', `the swarm on this node cannot be used: ${error}`)
    throw unavailable('notManager', status === 'inactive' ? NOT_IN_SWARM : IS_WORKER)
  }

  attachments(): { readonly client: AttachmentClient; readonly nodeId: string } | null {
    const { status, identity } = this.#node
    if (status !== 'active' || !identity) return null
    const client = this.#supervisor.manager
      ? localAttachments(this.#supervisor.manager.control)
      : remoteAttachments({
          managers: () => this.#node.managers,
          identity: () => this.#node.identity!,
          extraPingTimeoutMs: this.#node.agent?.extraPingTimeoutMs,
        })
    return { client, nodeId: identity.nodeId }
  }

  nodeProxy(): NodeProxy | null {
    return this.#supervisor.manager?.isStarted ? this.#supervisor.manager.nodeProxy : null
  }

  monitoring(): Monitoring | null {
    return this.#supervisor.manager?.isStarted ? this.#supervisor.manager.monitoring : null
  }

  /** Whether the agent has a session and, on a manager, the store has caught up with the log. */
  isCaughtUp(): boolean {
    const { agent, identity } = this.#node
    if (!agent?.connected) return false
    return identity?.role !== 'manager' || (this.monitoring()?.status.current().isCurrent ?? false)
  }

  async fetchImage(reference: string, options: Parameters<ClusterBackend['fetchImage']>[1]): Promise<void> {
    const { images } = this.deps
    if (await images.has(reference, options.digest)) return
    await images.fetch(reference, options, async () => {
      throw notFound('noSuchImage', `No such image: ${reference}: no node of the cluster has it, or none can send it`)
    })
  }

  async unlockKey(): Promise<string> {
    const key = await this.#requireManager().unlockKey()
    return key.length > 0 ? formatUnlockKey(key) : ''
  }

  async backup(): Promise<Iterable<Uint8Array>> {
    return this.#requireManager().backup()
  }

  view(): ReturnType<Manager['view']> {
    return this.#requireManager().view()
  }

  raftInspector(): Manager['raftInspector'] {
    return this.#requireManager().raftInspector
  }

  features(): Manager['features'] {
    return this.#requireManager().features
  }

  #requireManager(): Manager {
    this.control() // throws the explanation if this node is no manager
    return this.#supervisor.manager!
  }

  // ---------------------------------------------------------------------------------------------- operations

  init(request: SwarmInitRequest): Promise<string> {
    return this.#command(() =>
      request.forceNewCluster ? this.#recovery.forceNewCluster(request) : this.#swarmJoin.init(request),
    )
  }

  join(request: SwarmJoinRequest): Promise<void> {
    return this.#command(() => this.#swarmJoin.join(request))
  }

  async leave(force: boolean): Promise<void> {
    // A request that is refused must not cancel a promotion.
    if (this.#node.status === 'active') this.#swarmJoin.checkCanLeave(force)
    this.#reconciler.interrupt()
    return this.#command(async () => {
      this.#swarmJoin.checkCanLeave(force)
      await this.#runner.leave(true)
    })
  }

  restore(request: SwarmRestoreRequest): Promise<string> {
    return this.#recovery.restore(request).finally(() => this.#afterCommand())
  }

  move(request: SwarmMoveRequest): Promise<void> {
    return this.#command(() => this.#recovery.move(request))
  }

  #command<T>(operation: () => Promise<T>): Promise<T> {
    const result = this.#node.exclusive(operation)
    // Queued at once, so that the response does not wait for a step that the command makes necessary.
    const after = this.#afterCommand()
    return result.finally(() => after)
  }

  /** Records the interfaces of the addresses that a command has chosen. */
  #afterCommand(): Promise<void> {
    return this.#addresses.check().then(() => this.#node.changed.emit())
  }

  unlock(key: string): Promise<void> {
    const node = this.#node
    return this.#command(async () => {
      if (node.status !== 'locked') throw conflict('notLocked', 'swarm is not locked')
      try {
        await this.#runner.resume(parseUnlockKey(key))
      } catch (e) {
        if ((e as ShoalError).code !== 'wrongUnlockKey') throw e
        node.status = 'locked'
        throw unauthorized('wrongUnlockKey', WRONG_UNLOCK_KEY)
      }
      const { failure } = this.#supervisor
      if (failure) throw unavailable('managerDown', `the swarm is unlocked, but its manager does not run: ${failure}`)
    })
  }
}
