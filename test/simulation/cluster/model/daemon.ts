import { type Alert, ImageAnswer, type ImageQuery, type Task, TunnelEndpoint } from '#proto'
import type { DialGrpc } from '../../../../src/common/grpc/index.js'
import { intBetween } from '../../../../src/common/index.js'
import { keepManagerImages } from '../../../../src/daemon/manager-images.js'
import {
  createCaClient,
  createManager,
  type Manager,
  type ManagerModules,
  type ManagerOptions,
} from '../../../../src/manager/index.js'
import { noDrivers } from '../../../../src/manager/secrets/index.js'
import { volumeUses } from '../../../../src/manager/volume-model/uses.js'
import { ClusterNode } from '../../../../src/node/index.js'
import type { NetworkService } from '../../../../src/overlay/index.js'
import { checkDispatcher, dialDispatcher } from '../../../../src/worker/agent/stream.js'
import {
  type Agent,
  createAgent,
  FailoverAgent,
  MaintenanceAgent,
  type SwarmContext,
  type TaskRecords,
  VolumeAgent,
  VolumeState,
  withFailover,
  withMaintenance,
  withVolumes,
} from '../../../../src/worker/index.js'
import { LazyApi } from './api.js'
import { BackupNode } from './backup-node.js'
import { barrierTransportOf } from './barriers.js'
import { FIRST_ROOT, firstIdentity } from './certificates.js'
import { SimulatedEngine } from './engine/engine.js'
import { createExecutor } from './executor.js'
import { memoryDisk } from './files.js'
import type { Host } from './host.js'
import { Process } from './process.js'
import { Member } from './raft.js'
import { snapshotTransportOf } from './snapshots.js'
import { Storage } from './storage.js'

const NETWORKS: Partial<NetworkService> = {
  clusterJoined: async () => {},
  clusterLeft: async () => {},
  memberCount: () => 0,
  hostRoutes: async () => [],
  hostAddresses: async () => [],
  hasWireGuard: async () => false,
  probePeers: async () => [],
  unservedPorts: () => [],
  divertingInterface: async () => '',
  dataPathError: () => '',
}

/** One run of shoald: the real node, with its agent and manager. It does the work of src/daemon. */
export class Daemon {
  readonly process: Process
  readonly node: ClusterNode
  readonly started: Promise<void>
  readonly failover: FailoverAgent
  readonly storage: Storage
  readonly volumes: VolumeAgent
  readonly api = new LazyApi(this)
  agent: Agent | null = null
  /** Gives the host's gateway its volumes. */
  applyBarriers: ReturnType<Host['proxy']['attach']> = (targets) => {
    void this.started.then(() => this.applyBarriers(targets))
  }
  #engine: SimulatedEngine | undefined
  #hasStarted = false
  /** The last one that has started. */
  #manager: Manager | null = null
  readonly #maintenance: MaintenanceAgent
  readonly #announcedAlerts = new Map<string, Alert>()
  readonly #dial: DialGrpc = (options) => this.host.sim.grpc.dial(this.process, this.host.address, options)
  #stopping: Promise<void> | null = null

  constructor(readonly host: Host) {
    const { sim, nodeId } = host
    const clock = new Process(sim.time, host)
    const logger = sim.loggerOf(host)
    this.process = clock
    this.storage = new Storage(host, clock, logger)
    const { copies, sources } = this.storage.volumes
    const state = new VolumeState(() => nodeId)
    this.failover = new FailoverAgent({
      ...{ clock, logger, state, copies, ...host.leases.modulesOf(clock) },
      containersOf: (name) =>
        [...host.containers.values()]
          .filter((c) => (c.isRunning || c.isStarting) && c.task.volumes.some((v) => v.name === name))
          .map((c) => c.forFence),
    })
    this.volumes = new VolumeAgent({
      clock,
      logger,
      copies,
      sources,
      state,
      snapshotTransport: snapshotTransportOf(sim, nodeId, clock),
      ensureImage: async (image, signal) =>
        sim.registry.hasContents(image) ? this.engine.ensureImage(image, signal) : void host.images.add(image),
      transport: sim.transfers.transportOf(clock),
      nodeId: () => nodeId,
      userOf: (user, name) => {
        const container = host.containers.get(user)
        if (!container) return null
        const isWriter = volumeUses(container.task).some((use) => use.name === name && use.isWritable)
        return container.isTask
          ? { name: user, taskId: user, isWriter }
          : { name: container.name, taskId: null, isWriter }
      },
    })
    const barrierTransport = barrierTransportOf(host, clock)
    this.failover.barriers.serve(barrierTransport, this.volumes.snapshotRequests())
    this.#maintenance = new MaintenanceAgent(
      { dir: `${sim.directory}/${host.name}/maintenance`, version: host.version },
      {
        ...{ clock, logger, host, isGateway: () => false },
        isLocked: () => this.node.state().localNodeState === 'locked',
        uploads: { pathOf: (digest) => digest, removeExpired: async () => {} },
        isReady: () => this.node.isCaughtUp(),
        swarmBackup: async () => this.manager?.backup() ?? [],
      },
    )
    const backups = new BackupNode(this)
    const own = createExecutor(this)
    const executor = withFailover(
      withVolumes(withMaintenance(sim.options.wrapExecutor?.(own, this) ?? own, this.#maintenance), this.volumes),
      this.failover,
    )
    this.node = new ClusterNode(
      { dir: host.swarmDir, scratchDir: host.swarmDir, defaultAdvertiseAddr: '', tickMs: 100 },
      {
        ...{ clock, logger, rng: sim.rng, networks: NETWORKS as NetworkService, secretDriver: noDrivers },
        publish() {},
        disconnect: () => {
          host.logs.leave()
          return this.#maintenance.leave()
        },
        images: {
          has: async (image, digest) => host.images.has(image) || this.engine.distribution.has(image, digest),
          fetch: (...args) => this.engine.distribution.fetch(...args),
        },
        executor: {
          ...executor,
          describe: async () => ({
            ...(await executor.describe()),
            trustRoot: Buffer.from(this.node.membership()?.ca ?? ''),
            ...host.description,
          }),
        },
        ca: {
          ...createCaClient({ clock, dial: this.#dial }),
          createRoot: async () => FIRST_ROOT,
          issueFirst: () => firstIdentity(host, 'manager'),
        },
        createManager: (options, modules) => this.#createManager(options, modules),
        createAgent: (options, modules) => {
          this.agent = createAgent(options, {
            ...modules,
            records: this.#records(),
            dial: (address, identity) => dialDispatcher(address, identity, this.#dial),
            check: (address, identity, limits) => checkDispatcher(address, identity, limits, this.#dial),
          })
          return this.agent
        },
        endpoints: {
          accept: (endpoint, connection) => {
            if (endpoint === TunnelEndpoint.ENDPOINT_BACKUPS) backups.accept(connection)
            else if (endpoint === TunnelEndpoint.ENDPOINT_LOGS) void host.logs.serve(connection, clock)
            else if (endpoint === TunnelEndpoint.ENDPOINT_IMAGES) connection.destroy()
            else this.api.serveTunnel(connection)
          },
          image: (query) => this.#answerImageQuery(query),
        },
      },
    )
    this.started = clock.sleep(intBetween(sim.rng, 100, 600)).then(async () => {
      await this.storage.start()
      await this.failover.load()
      this.failover.start()
      await this.#maintenance.start()
      if ([...host.containers.values()].some(({ isTask }) => !isTask)) await this.engine.start()
      await this.node.start()
      this.applyBarriers = host.proxy.attach(clock, barrierTransport)
      this.#hasStarted = true
      keepManagerImages({ clock, logger, cluster: this.node })
    })
  }

  get manager(): Manager | null {
    return this.#manager?.monitoring === this.node.monitoring() ? this.#manager : null
  }

  /** Most runs need none, so it is created for its first use. */
  get engine(): SimulatedEngine {
    this.#engine ??= new SimulatedEngine(this)
    return this.#engine
  }

  /** Whether its socket accepts connections. */
  get isListening(): boolean {
    return this.#hasStarted && !this.isStopping
  }

  /** The node in its swarm, with simulated connections to the managers. */
  swarm(): SwarmContext | null {
    const place = this.node.place()
    return place && { ...place, dial: this.#dial }
  }

  get isStopping(): boolean {
    return this.#stopping !== null
  }

  /** Also resolves if the process is killed meanwhile. */
  stop({ isRestart = false } = {}): Promise<void> {
    this.#stopping ??= new Promise((resolve) => {
      this.process.exited.on(resolve)
      void this.started.then(async () => {
        await this.process.sleep(0)
        if (isRestart) await this.node.announceRestart()
        await this.#maintenance.stop()
        resolve(await this.node.stop())
      })
    })
    return this.#stopping
  }

  async #answerImageQuery(query: ImageQuery): Promise<ImageAnswer> {
    const { sim, images } = this.host
    const { reference } = query
    if (sim.registry.isUsed && !images.has(reference)) return this.engine.distribution.handleQuery(query)
    const digest = (images.has(reference) && sim.images.get(reference)?.digest) || ''
    return ImageAnswer.create({ query: query.query, isWhole: images.has(reference), digest })
  }

  #createManager(options: ManagerOptions, modules: ManagerModules): Manager {
    const { host, process } = this
    const { sim } = host
    // The node has removed the history with the last log, but `ManagerIo.disk` has its own files.
    if (options.bootstrap.kind === 'join') host.files.clear()
    const manager = createManager(options, {
      ...modules,
      announcedAlerts: this.#announcedAlerts,
      io: {
        dial: this.#dial,
        disk: () => memoryDisk(host),
        async listen(listener) {
          if (host.portUsers > 0) throw new Error(`listen EADDRINUSE: address already in use ${host.managerAddress}`)
          return sim.grpc.listen(process, host.managerAddress, listener)
        },
        createRaftNode: (member, { stateMachine }) =>
          new Member(host.raftGroup ?? sim.raft, member, process, host.raftDisk, stateMachine),
        webhook: (request, signal) => sim.receiver.receive(this, request, signal),
        acme: sim.ca.accessFrom(this),
      },
    })
    const start = manager.start.bind(manager)
    manager.start = async () => {
      await start()
      this.#manager = manager
    }
    return manager
  }

  #records(): TaskRecords {
    const { records } = this.host
    const write = (change: () => unknown): Promise<void> => this.process.sleep(1).then(() => void change())
    const save = (task: Task): Promise<void> => write(() => records.set(task.id, task))
    return {
      open: async () => [...records.values()],
      add: save,
      update: save,
      delete: (id) => write(() => records.delete(id)),
      close: () => this.process.sleep(1),
      remove: async () => records.clear(),
    }
  }
}
