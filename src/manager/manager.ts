import type * as grpc from '@grpc/grpc-js'
import {
  Alerts,
  CA,
  Commits,
  Control,
  Images,
  IssueNodeCertificateRequest,
  type Node,
  Raft,
  type RaftJoinRequest,
  type RaftJoinResponse,
  Reach,
  Secrets,
  type UsageReport,
  UserControl,
} from '#proto'
import { addressOf, type Peer, peerOf, serviceDefinition, toServiceError } from '../common/grpc/index.js'
import { hostOf, parseHostPort } from '../common/host-port.js'
import { type Clock, Emitter, forbidden, invalid, rfc3339, ShoalError, unavailable } from '../common/index.js'
import type { Logger } from '../common/log.js'
import { createRaftHub, forgetRaftState, type RaftHub, type RaftNode, type RaftNodeStatus } from '../raft/index.js'
import { FormerManagerMonitor, writeBackup } from './backups/index.js'
import {
  authorise,
  CertificateAuthority,
  caHandlers,
  ExternalCaClient,
  newSigningRequest,
  readIdentity,
  rejectedCertificateLogger,
} from './ca/index.js'
import type {
  ControlApi,
  Manager,
  ManagerModules,
  ManagerOptions,
  Monitoring,
  NodeIdentity,
  NodeProxy,
} from './contract.js'
import { controlHandlers, ForwardingControl, LeaderControl, userControlHandlers } from './control/index.js'
import { Dispatcher, Reporter } from './dispatcher/index.js'
import { ADMISSIONS, type FeatureApis, MANAGER_FEATURES, RunningFeatures } from './features.js'
import { SegmentStore } from './history/index.js'
import { ImageLocator } from './images/index.js'
import { type Listener, type ManagerIo, type ServiceRegistry, SYSTEM_IO } from './io.js'
import { AutolockReconciler } from './keys/index.js'
import { LeaderConnection } from './leader/index.js'
import { LeaderSupervisor } from './leadership.js'
import { withHostnames } from './log-hostnames.js'
import { LogBroker } from './logs/index.js'
import { managerDialer } from './manager-dialer.js'
import { MonitoringComponents } from './monitoring.js'
import { createNodeProxy, TunnelBroker } from './node-proxy/index.js'
import { RaftJoinClient } from './raft-join.js'
import { RaftSettings } from './raft-settings.js'
import { noDrivers, SecretProviders } from './secrets/index.js'
import { createStore, type ReadView, type ReplicatedStore } from './store/index.js'

/** How long a member may take from its start until it may vote and has a leader and the cluster's state, in ms. */
const SETTLE_DEADLINE_MS = 60_000
const CATCH_UP_RETRY_MS = 500
/** How long a manager that stops may take to hand leadership over, in ms. */
const TRANSFER_MS = 3_000
/** With more committed entries than this still to apply, a manager admits few new connections. */
const BACKLOG_ENTRIES = 8

/** Creates a manager; `start` starts it. */
export const createManager = (options: ManagerOptions, modules: ManagerModules): Manager =>
  new SwarmManager(options, modules)

/** The components that exist once this member has its Raft id. */
interface Components {
  readonly raft: RaftNode
  readonly link: LeaderConnection
  readonly leadership: LeaderSupervisor
  readonly reporter: Reporter
  readonly dispatcher: Dispatcher
  readonly autolock: AutolockReconciler
  readonly authority: CertificateAuthority
  readonly control: ControlApi
  readonly nodeProxy: NodeProxy
  readonly features: RunningFeatures
  readonly monitoring: MonitoringComponents
  readonly services: Readonly<
    Record<
      'control' | 'userControl' | 'ca' | 'dispatcher' | 'tunnels' | 'images' | 'secrets',
      grpc.UntypedServiceImplementation
    >
  >
}

/**
 * A manager of the cluster: Raft member, store, API, dispatcher and certificate authority of one node, behind one
 * listener.
 */
class SwarmManager implements Manager {
  readonly control: ControlApi
  readonly #clock: Clock
  readonly #io: ManagerIo
  private readonly modules: ManagerModules
  readonly #logger: Logger
  readonly #store: ReplicatedStore
  readonly #hub: RaftHub
  readonly #removed = new Emitter<void>()
  readonly #failed = new Emitter<ShoalError>()
  readonly #settings: RaftSettings
  readonly #joinClient: RaftJoinClient
  #identity: NodeIdentity
  #server: Listener | null = null
  #components: Components | null = null
  #opening: Promise<RaftNode> | null = null
  #stopping: Promise<void> | null = null
  #raftRuns = false
  /** Why this member will never be able to vote. */
  #failure: ShoalError | null = null
  /** Ends waits and calls when the manager stops. */
  readonly #shutdown = new AbortController()
  #updatingAddress: Promise<void> = Promise.resolve()
  #catchingUp: Promise<void> = Promise.resolve()
  /** Whether the store has caught up since the start: before, it is in an earlier state of the cluster. */
  #isCurrent = false
  /** The key that encrypts the data key on disk when the member starts. */
  #unlockKey: Uint8Array | null

  constructor(
    private readonly options: ManagerOptions,
    modules: ManagerModules,
  ) {
    const logger = withHostnames(modules.logger, () => this.#store.view())
    this.modules = { ...modules, logger }
    this.#identity = options.identity
    this.#unlockKey = options.unlockKey
    this.#clock = modules.clock
    this.#io = modules.io ?? SYSTEM_IO
    this.#logger = logger.child({ component: 'manager' })
    this.#settings = new RaftSettings(options.dir, this.#logger)
    this.#joinClient = new RaftJoinClient({
      advertiseAddress: options.advertiseAddress,
      identity: () => this.#identity,
      dial: this.#io.dial,
      clock: modules.clock,
      logger: this.#logger,
      signal: this.#shutdown.signal,
    })
    this.#store = createStore({ clock: modules.clock })
    this.#hub = createRaftHub({
      identity: () => this.#identity,
      dial: managerDialer(this.#io.dial, this.#store),
      clock: modules.clock,
      rng: modules.rng,
      logger: logger.child({ component: 'raft' }),
      authorise: (peer) => void this.#authorise(peer, 'manager'),
    })
    this.control = this.#publicControl()
  }

  async start(): Promise<void> {
    try {
      this.#opening = this.#open()
      await this.#waitUntilReady(await this.#opening)
      this.#shutdown.signal.throwIfAborted()
    } catch (e) {
      await this.stop()
      throw e
    }
  }

  async #open(): Promise<RaftNode> {
    const { bootstrap } = this.options
    // The leader calls a new member back before it accepts it, so the member has to listen first.
    await this.#listen()
    const raft = await this.#createRaftNode(bootstrap)
    this.#assemble(raft)
    await raft.start()
    this.#raftRuns = true
    this.#hub.attach(raft)
    this.#catchingUp = this.#catchUp(raft)
    if (bootstrap.kind !== 'join') this.#updatingAddress = this.#joinClient.updateAddress(raft)
    this.features.timeline.start(this.monitoring.status)
    await this.#started().monitoring.start()
    return raft
  }

  stop(): Promise<void> {
    this.#shutdown.abort(unavailable('stopping', 'this manager is shutting down'))
    this.#stopping ??= this.#stop()
    return this.#stopping
  }

  /**
   * Leadership is transferred first, while everything still works: the leader's components finish their writes, and the
   * cluster has its next leader at once. Then the dispatcher and the leader's components stop, since they write through
   * Raft, and then Raft, which transfers again if this member was elected but not announced yet. The autolock
   * reconciler is last: a key rotation in progress ends when Raft stops.
   */
  async #stop(): Promise<void> {
    // A start that is cancelled must not leave its listener or log open. It reports its own error.
    await this.#opening?.catch(() => {})
    const components = this.#components
    if (components) {
      const { raft } = components
      if (this.#raftRuns && raft.status().leading) await this.#transferLeadership(raft)
      await components.monitoring.stop()
      await components.features.stop()
      components.dispatcher.stop()
      components.reporter.stop()
      components.link.close()
      await components.leadership.stop()
      await this.#updatingAddress
      await this.#catchingUp
      this.#hub.attach(null)
      await raft.stop()
      await components.autolock.stop()
    }
    await this.#settings.stop()
    await this.#server?.close()
  }

  /** Hands leadership over to the member that Raft finds best. Does nothing if no other member is reachable. */
  async #transferLeadership(raft: RaftNode): Promise<void> {
    const others = raft.status().members.filter((m) => m.raftId !== raft.raftId && !m.learner && m.reachable)
    if (others.length === 0) return
    const late = new AbortController()
    const timer = this.#clock.sleep(TRANSFER_MS, late.signal).catch(() => {})
    const moved = raft
      .transferLeadership()
      .catch((e: unknown) =>
        this.#logger.warn('failed to transfer leadership before shutdown', { error: ShoalError.from(e).message }),
      )
    await Promise.race([moved, timer])
    late.abort()
  }

  get isStarted(): boolean {
    return this.#components !== null
  }

  get isLeading(): boolean {
    return this.#components?.link.leading ?? false
  }

  async findQuorumElsewhere(): Promise<string | null> {
    return (await this.#hub.findQuorumElsewhere())?.address ?? null
  }

  view(): ReadView {
    return this.#store.view()
  }

  status(): RaftNodeStatus {
    return this.#started().raft.status()
  }

  setIdentity(identity: NodeIdentity): void {
    this.#identity = identity
    this.#server?.setIdentity(identity)
    this.#components?.link.reconnect()
  }

  onRemoved(listener: () => void): () => void {
    return this.#removed.on(listener)
  }

  onFailed(listener: (error: ShoalError) => void): () => void {
    return this.#failed.on(listener)
  }

  async renewAlone(): Promise<NodeIdentity> {
    const { raft, link, authority } = this.#started()
    const notAlone = (): ShoalError => unavailable('notAlone', 'other managers may issue the certificate of this node')
    const { nodeId, clusterId } = this.#identity
    const { csr, key } = await newSigningRequest()
    const request = IssueNodeCertificateRequest.create({ csr })
    const answer = await link.call(
      async () => {
        if (raft.status().members.length !== 1) throw notAlone()
        return authority.issue(request, { nodeId, clusterId })
      },
      async () => {
        throw notAlone()
      },
    )
    const [cert, ca] = [answer.certificate, answer.rootCa].map((pem) => Buffer.from(pem).toString())
    return readIdentity({ key, cert: cert!, ca: ca! })
  }

  unlockKeys(): readonly Uint8Array[] {
    return this.#components?.autolock.keys() ?? (this.#unlockKey ? [this.#unlockKey] : [])
  }

  get nodeProxy(): NodeProxy {
    return this.#started().nodeProxy
  }

  get monitoring(): Monitoring {
    return this.#started().monitoring
  }

  get features(): FeatureApis {
    return this.#started().features.apis
  }

  self(): Node | null {
    return this.#store.view().get('node', this.#identity.nodeId)
  }

  leaderAddress(): string | null {
    return this.#components?.raft.leaderAddress() ?? null
  }

  async unlockKey(): Promise<Uint8Array> {
    await this.#started().raft.readBarrier()
    return this.#store.view().cluster()?.unlockKey ?? new Uint8Array()
  }

  backup(): Promise<Iterable<Uint8Array>> {
    return this.#writeBackup({ isLocked: true })
  }

  /** `isLocked`: whether the file needs the unlock key, if the managers have one. */
  async #writeBackup({ isLocked }: { readonly isLocked: boolean }): Promise<Iterable<Uint8Array>> {
    const { raft } = this.#started()
    await raft.readBarrier()
    // This is all read before the event loop continues, so members, index and state belong to the same moment.
    const cluster = this.#store.view().cluster()
    if (!cluster) throw unavailable('noCluster', 'the cluster is not set up yet; try again')
    const { members, applied, term } = raft.status()
    const about = {
      createdAt: rfc3339(this.#clock.now()),
      clusterId: cluster.id,
      unlockKey: isLocked && cluster.unlockKey.length > 0 ? cluster.unlockKey : null,
    }
    const manifest = {
      ...{ index: applied, term, removed: raft.membership().removed },
      members: members.map(({ raftId, nodeId, address, learner }) => ({ raftId, nodeId, address, learner })),
    }
    return writeBackup(about, manifest, this.#store.snapshot())
  }

  #started(): Components {
    if (!this.#components) throw unavailable('starting', 'this manager is starting; try again')
    return this.#components
  }

  // ---------------------------------------------------------------- the listener

  async #listen(): Promise<void> {
    const at = parseHostPort(this.options.listenAddress)
    if (!at || at.port === null)
      throw invalid('badAddress', `listen address ${this.options.listenAddress} is not host:port`)
    this.#server = await this.#io.listen({
      host: at.host,
      port: at.port,
      identity: this.#identity,
      register: (server) => this.#register(server),
      onCertificateOutsideValidity: rejectedCertificateLogger(this.modules),
      accept: this.modules.accept,
      hasPriority: (address) => this.#isManagerAddress(address),
      isBusy: () => this.#raftRuns && this.status().commit - this.status().applied > BACKLOG_ENTRIES,
    })
  }

  /** No agent gets a session without a quorum, so the managers' connections must not wait behind those of agents. */
  #isManagerAddress(address: string): boolean {
    if (address === '127.0.0.1' || address === '::1') return true
    return this.#raftRuns && this.status().members.some((m) => addressOf(m.address) === address)
  }

  #register(server: ServiceRegistry): void {
    server.addService(serviceDefinition(Raft), { ...this.#hub.handlers, Join: this.#guardedJoin() })
    const late = (
      definition: grpc.ServiceDefinition,
      pick: (p: Components) => grpc.UntypedServiceImplementation,
    ): void =>
      server.addService(
        definition,
        Object.fromEntries(Object.keys(definition).map((name) => [name, this.#whenReady(name, pick)])),
      )
    late(serviceDefinition(Control), (p) => p.services.control)
    late(serviceDefinition(Alerts), (p) => p.monitoring.alerts.handlers())
    late(serviceDefinition(Commits), (p) => p.monitoring.commitHandlers())
    late(serviceDefinition(UserControl), (p) => p.services.userControl)
    late(serviceDefinition(CA), (p) => p.services.ca)
    late(Dispatcher.definition(), (p) => p.services.dispatcher)
    late(serviceDefinition(Reach), (p) => p.services.tunnels)
    late(serviceDefinition(Images), (p) => p.services.images)
    late(serviceDefinition(Secrets), (p) => p.services.secrets)
    for (const [name, { api }] of MANAGER_FEATURES)
      if (api) late(serviceDefinition(api.service), (p) => p.features.handlers(name))
  }

  /**
   * Callers get a retryable error until this member has started. Then they wait until the store has caught up, since
   * authorization and responses must not rest on stale state.
   */
  #whenReady(name: string, pick: (p: Components) => grpc.UntypedServiceImplementation): grpc.UntypedHandleCall {
    return (async (call: { emit(event: string, e: unknown): void }, callback?: (e: unknown) => void) => {
      try {
        const components = this.#started()
        if (!this.#isCurrent) await components.raft.readBarrier(this.#shutdown.signal)
        const handler = pick(components)[name] as (call: unknown, callback: unknown) => void
        handler(call, callback)
      } catch (e) {
        if (callback) callback(toServiceError(e))
        else call.emit('error', toServiceError(e))
      }
    }) as unknown as grpc.UntypedHandleCall
  }

  /** Only a node whose current role is manager may join Raft. An old certificate is not enough. */
  #guardedJoin(): grpc.UntypedHandleCall {
    const join = this.#hub.handlers['Join'] as grpc.handleUnaryCall<RaftJoinRequest, RaftJoinResponse>
    const guarded: grpc.handleUnaryCall<RaftJoinRequest, RaftJoinResponse> = (call, callback) => {
      try {
        const peer = this.#authorise(peerOf(call), 'manager')
        const node = this.#store.view().get('node', peer.nodeId)
        if (this.#components?.raft.status().leading && node?.role !== 1)
          throw forbidden('notManager', `node ${peer.nodeId} does not have the manager role`)
      } catch (e) {
        callback(toServiceError(e))
        return
      }
      join(call, callback)
    }
    return guarded as unknown as grpc.UntypedHandleCall
  }

  #authorise(peer: Peer | null, role: 'manager' | 'any'): Peer {
    const view = this.#store.view()
    const known = authorise(peer, { cluster: view.cluster(), node: (id) => view.get('node', id) }, role)
    if (known.clusterId !== this.#identity.clusterId)
      throw forbidden('foreignCluster', `node ${known.nodeId} belongs to another cluster`)
    return known
  }

  // ---------------------------------------------------------------- the member

  async #createRaftNode(bootstrap: ManagerOptions['bootstrap']): Promise<RaftNode> {
    const settings = await this.#settings.load()
    const joining = bootstrap.kind === 'join' ? await this.#joinClient.join(bootstrap.remotes) : null
    const joined = joining?.answer
    const dir = `${this.options.dir}/raft`
    if (joining) {
      this.#unlockKey = joining.unlockKey
      // The answer contains a new id. What an earlier attempt has left is the log of an id that the cluster has
      // removed.
      await forgetRaftState(dir)
    }
    const raft = this.#io.createRaftNode(
      {
        dir,
        nodeId: this.#identity.nodeId,
        advertiseAddress: this.options.advertiseAddress,
        bootstrap: joined
          ? {
              kind: 'join',
              raftId: joined.raftId,
              members: joined.membership?.members ?? [],
              removed: joined.membership?.removed ?? [],
            }
          : bootstrap.kind === 'create'
            ? { kind: 'create' }
            : bootstrap.kind === 'forceNewCluster'
              ? { kind: 'forceNewCluster' }
              : null,
        kek: this.#unlockKey,
        tickMs: this.options.tickMs,
        heartbeatTick: settings.heartbeatTick,
        electionTick: settings.electionTick,
        snapshotInterval: () => this.#settings.snapshotInterval || Number(settings.snapshotInterval),
        keepOldSnapshots: () => this.#settings.keepOldSnapshots ?? Number(settings.keepOldSnapshots),
        entriesForSlowFollowers: Number(settings.logEntriesForSlowFollowers),
      },
      {
        clock: this.#clock,
        rng: this.modules.rng,
        logger: this.modules.logger.child({ component: 'raft' }),
        stateMachine: this.#store,
        transport: this.#hub.transport,
      },
    )
    return raft
  }

  #assemble(raft: RaftNode): void {
    const store = this.#store
    const clock = this.#clock
    const identity = (): NodeIdentity => this.#identity
    const { bootstrap } = this.options
    const { acme, webhook } = this.#io
    const dial = managerDialer(this.#io.dial, this.#store)
    const link = new LeaderConnection(
      raft,
      identity,
      clock,
      (id) => store.view().get('node', id)?.description?.hostname,
      dial,
    )
    const leadership: LeaderSupervisor = new LeaderSupervisor({
      store,
      raft,
      link,
      identity,
      clock,
      rng: this.modules.rng,
      logger: this.#logger,
      startFeatureLoops(modules, term) {
        features.startLoops({ ...modules, acme }, term)
        const connect = (address: string) => dial({ address, identity: identity() })
        term.add('former managers', new FormerManagerMonitor({ ...modules, selfId: identity().nodeId, connect }))
      },
      readmits: bootstrap.kind === 'forceNewCluster' && this.#identity.expiresAtMs <= clock.now(),
      create: bootstrap.kind === 'create' ? bootstrap : null,
    })
    const check = (peer: Peer | null, role: 'manager' | 'any'): Peer => this.#authorise(peer, role)
    const logger = this.modules.logger.child({ component: 'dispatcher' })
    const tracker = () => leadership.tracker
    const hasWaitingConnections = (): boolean => this.#server?.hasWaitingConnections() ?? false
    const reporter = new Reporter(link, tracker, this.#identity.nodeId, clock, logger, hasWaitingConnections)
    const self = {
      nodeId: this.#identity.nodeId,
      address: hostOf(this.options.advertiseAddress),
    }
    const catchUp = (signal: AbortSignal): Promise<void> => raft.readBarrier(signal)
    const onUsage = (nodeId: string, report: UsageReport): void => features.apis.usage.report(nodeId, report)
    const dispatcher = new Dispatcher({
      store,
      clock,
      logger,
      reporter,
      onUsage,
      authorise: check,
      self,
      tracker,
      catchUp,
    })
    const managerOf = (nodeId: string): string | null => leadership.tracker?.managerOf(nodeId) ?? null
    const shared = { store, clock, logger, dispatcher, link, managerOf, identity, dial, authorise: check }
    const tunnels = new TunnelBroker(shared)
    const images = new ImageLocator(shared)
    const selfId = (): string => this.#identity.nodeId
    const nodeProxy = createNodeProxy({ store, tunnels, images }, selfId)
    const features = new RunningFeatures({
      ...shared,
      logger: this.#logger,
      selfId,
      readBarrier: (signal) => raft.readBarrier(signal),
      openTunnel: (nodeId, endpoint) => tunnels.open(nodeId, endpoint, selfId()),
      dialManager(nodeId) {
        const address = raft.status().members.find((member) => member.nodeId === nodeId)?.address
        return address ? dial({ address, identity: identity() }) : null
      },
      acme,
      history: new SegmentStore({
        disk: this.#io.disk(),
        dir: `${this.options.dir}/history`,
        key: () => raft.derivedKey('history'),
        clock,
        logger: this.#logger.child({ component: 'history' }),
      }),
      status: () => monitoring.status.current(),
      tailOf: (task, lines, signal) => broker.tailOf(task, lines, signal),
      connectToNode: nodeProxy.connect,
      lookUpImage: nodeProxy.queryImage,
      permitImage: nodeProxy.permitImage,
      queryNodesForImage: (nodeIds, query, waitMs) => images.queryNodes(nodeIds, query, waitMs),
      // restic encrypts it, and the target's key has to be enough for a rebuild.
      swarmState: () => this.#writeBackup({ isLocked: false }),
    })
    const broker: LogBroker = new LogBroker({
      ...shared,
      keptLogs: (ids, sinceMs) => features.apis.timeline.keptLogs(ids, sinceMs),
    })
    const external = new ExternalCaClient({ identity, logger: this.modules.logger.child({ component: 'ca' }) })
    const local = new LeaderControl({
      store,
      clock,
      raft,
      external,
      admissions: ADMISSIONS,
      logs: (r, s) => broker.logs(r, s),
    })
    const forwarding = new ForwardingControl(link, local)
    const authority = new CertificateAuthority(store, clock, external)
    const monitoring: MonitoringComponents = new MonitoringComponents({
      ...shared,
      raft,
      logger: this.#logger,
      dir: this.options.dir,
      transport: webhook,
      announcedAlerts: this.modules.announcedAlerts,
    })
    this.modules.onDemoted?.(() => monitoring.resolveOwnAlerts())
    store.connect(monitoring.commits)
    this.#components = {
      raft,
      monitoring,
      link,
      leadership,
      reporter,
      dispatcher,
      autolock: new AutolockReconciler(
        store,
        raft,
        this.modules.sealNodeKey,
        this.modules.logger.child({ component: 'keys' }),
        this.#unlockKey,
      ),
      authority,
      features,
      control: forwarding,
      nodeProxy,
      services: {
        control: controlHandlers({
          authorise: (peer) => check(peer, 'manager'),
          authoriseNode: (peer) => check(peer, 'any'),
          forwarding,
          isLeader: () => link.leading,
          control: local,
          localLogs: (request, nodes, signal) => broker.local(request, nodes, signal),
        }),
        userControl: userControlHandlers(shared, local),
        ca: caHandlers({ store, link, authority, clock: this.modules.clock, authorise: check }),
        dispatcher: dispatcher.handlers(),
        tunnels: tunnels.handlers(),
        images: images.handlers(),
        secrets: new SecretProviders({ ...shared, secretDriver: this.modules.secretDriver ?? noDrivers }).handlers(),
      },
    }
    raft.onRemoved(() => {
      this.#failure ??= unavailable('removed', 'this manager was removed from the cluster before it was a full member')
      this.#removed.emit()
    })
    raft.onFailed((e) => {
      this.#failure = e
      this.#failed.emit(e)
    })
    leadership.start()
  }

  /** Starts persisting the cluster's settings on this host once the store has caught up. */
  async #catchUp(raft: RaftNode): Promise<void> {
    const { signal } = this.#shutdown
    while (!this.#isCurrent) {
      try {
        await raft.readBarrier(signal)
        this.#isCurrent = true
      } catch {
        // There is no leader, or this manager stops.
        await this.#clock.sleep(CATCH_UP_RETRY_MS, signal).catch(() => {})
        if (signal.aborted) return
      }
    }
    this.#settings.follow(this.#store)
    this.#components!.autolock.start()
    this.#components!.monitoring.status.followStore()
  }

  /** Resolves when this member may vote, knows a leader, and has the cluster's state. */
  async #waitUntilReady(raft: RaftNode): Promise<void> {
    const isReady = (): boolean => {
      const status = raft.status()
      const self = status.members.find((m) => m.nodeId === this.#identity.nodeId)
      const ready = status.leader !== 0 && this.#store.view().cluster() !== null
      return ready && self !== undefined && !self.learner && (!status.leading || this.isLeading)
    }
    // An old member starts without its quorum too, since the others may come later.
    if (this.options.bootstrap.kind === 'restart') return
    const { link } = this.#started()
    const { signal } = this.#shutdown
    const stops: (() => void)[] = []
    try {
      await new Promise<void>((resolve, reject) => {
        const onChange = (): void => {
          if (signal.aborted) reject(signal.reason)
          else if (this.#failure) reject(this.#failure)
          else if (isReady()) resolve()
        }
        const late = this.#clock.after(SETTLE_DEADLINE_MS, () =>
          reject(
            unavailable('notSettled', `this manager found no leader within ${SETTLE_DEADLINE_MS} ms of its start`),
          ),
        )
        signal.addEventListener('abort', onChange)
        stops.push(
          () => late.cancel(),
          () => signal.removeEventListener('abort', onChange),
          raft.onStatus(onChange),
          raft.onRemoved(onChange),
          raft.onFailed(onChange),
          this.#store.onCommit(onChange),
          link.onChange(onChange),
        )
        onChange()
      })
    } finally {
      for (const stop of stops) stop()
    }
  }

  /** Before the start, this API exists too; its calls then say that the manager has not started. */
  #publicControl(): ControlApi {
    const at = (): ControlApi => this.#started().control
    return {
      list: async (r) => at().list(r),
      get: async (r) => at().get(r),
      create: async (r, caller) => at().create(r, caller),
      update: async (r, caller) => at().update(r, caller),
      remove: async (r, caller) => at().remove(r, caller),
      serviceStatuses: async (r) => at().serviceStatuses(r),
      attachNetwork: async (r) => at().attachNetwork(r),
      operate: async (r, caller) => at().operate(r, caller),
      explain: async (r, p) => at().explain(r, p),
      networkUsage: async (id) => at().networkUsage(id),
      watch: (r, s) => at().watch(r, s),
      logs: (r, s) => at().logs(r, s),
    }
  }
}
