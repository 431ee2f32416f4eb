import {
  type Alert,
  ClusterSpec,
  ImageAnswer,
  NodeAvailability,
  NodeRole,
  type SessionInfo,
  type Task,
  TunnelEndpoint,
} from '#proto'
import type { DialGrpc } from '../../../../src/common/grpc/index.js'
import { intBetween, Mutex } from '../../../../src/common/index.js'
import type { Logger } from '../../../../src/common/log.js'
import { createManager, type Manager, type ManagerOptions, type NodeIdentity } from '../../../../src/manager/index.js'
import { checkDispatcher, dialDispatcher } from '../../../../src/worker/agent/stream.js'
import {
  type Agent,
  createAgent,
  FailoverAgent,
  MaintenanceAgent,
  type TaskRecords,
  VolumeAgent,
  VolumeState,
  withFailover,
  withMaintenance,
  withVolumes,
} from '../../../../src/worker/index.js'
import { BackupNode } from './backup-node.js'
import { createExecutor } from './executor.js'
import { memoryDisk, ROOT } from './files.js'
import type { Host } from './host.js'
import { Process } from './process.js'
import { Member } from './raft.js'
import { sizesOf, snapshotsOf, snapshotTransportOf } from './snapshots.js'

/** One run of shoald: the real agent and, on a manager, the real manager. It does the work of src/daemon and src/node. */
export class Daemon {
  readonly process: Process
  readonly agent: Agent
  readonly failover: FailoverAgent
  readonly volumes: VolumeAgent
  manager: Manager | null = null
  readonly #maintenance: MaintenanceAgent
  readonly #logger: Logger
  readonly #dir: string
  readonly #announcedAlerts = new Map<string, Alert>()
  readonly #lifeCycle = new Mutex()
  readonly #dial: DialGrpc = (options) => this.host.sim.grpc.dial(this.process, this.host.address, options)
  #onDemoted = (): void => {}
  #isStopping = false

  constructor(readonly host: Host) {
    const { sim, nodeId } = host
    const clock = new Process(sim.time, host)
    const logger = sim.loggerOf(host)
    this.process = clock
    this.#logger = logger
    this.#dir = `${ROOT}/${host.name}`
    const mounts = (name: string): string[] =>
      host.running().flatMap((c) => (c.mounts.has(name) || c.groups.includes(name) ? c.task.id : []))
    const copies = {
      ...host.disk.open(() => clock.sleep(intBetween(sim.rng, 1, 40)), mounts),
      sizes: sizesOf(host),
      snapshots: snapshotsOf(host, clock),
    }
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
      state,
      snapshotTransport: snapshotTransportOf(sim, nodeId, clock),
      ensureImage: async (image) => void host.images.add(image),
      transport: sim.transfers.transportOf(clock),
      nodeId: () => nodeId,
      userOf: (taskId) => ({ name: taskId, taskId, isWriter: true }),
    })
    this.#maintenance = new MaintenanceAgent(
      { dir: `${this.#dir}/maintenance`, version: host.version },
      {
        ...{ clock, logger, host, isLocked: () => false, isGateway: () => false },
        isReady: () => this.agent.connected && (host.raftId === 0 || !!this.manager?.leaderAddress()),
        swarmBackup: async () => this.manager?.backup() ?? [],
      },
    )
    const backups = new BackupNode(this)
    const executor = withFailover(
      withVolumes(withMaintenance(createExecutor(host, clock), this.#maintenance), this.volumes),
      this.failover,
    )
    this.agent = createAgent(
      { nodeId, dir: this.#dir, scratchDir: this.#dir },
      {
        ...{ clock, logger, rng: sim.rng, records: this.#records() },
        executor: { ...executor, describe: async () => ({ ...(await executor.describe()), ...host.description }) },
        identity: () => this.#identity(),
        managers: () => (host.raftId === 0 ? host.managers : [host.managerAddress, ...host.managers]),
        dial: (address, identity) => dialDispatcher(address, identity, this.#dial),
        check: (address, identity, signal) => checkDispatcher(address, identity, signal, this.#dial),
        onSession: (info) => this.#onSession(info),
        onRemoved: () => sim.log(`${host.name} was removed`),
        endpoints: {
          accept: (endpoint, connection) =>
            endpoint === TunnelEndpoint.ENDPOINT_BACKUPS ? backups.accept(connection) : connection.destroy(),
          image: async ({ query, reference }) =>
            ImageAnswer.create({
              query,
              isWhole: host.images.has(reference),
              digest: (host.images.has(reference) && sim.images.get(reference)?.digest) || '',
            }),
        },
      },
    )
    void this.#lifeCycle.run(async () => {
      await clock.sleep(intBetween(sim.rng, 100, 600))
      await this.failover.load()
      this.failover.start()
      if (host.raftId !== 0) await this.#startManager()
      await this.#maintenance.start()
      await this.agent.start()
    })
  }

  /** Also resolves if the process is killed meanwhile. */
  stop({ isRestart = false } = {}): Promise<void> {
    const stop = async (): Promise<void> => {
      if (this.#isStopping) return
      this.#isStopping = true
      await this.process.sleep(0)
      if (isRestart) await this.agent.announceRestart()
      await this.#maintenance.stop()
      await this.agent.stop()
      await this.manager?.stop()
    }
    return new Promise((resolve) => {
      this.process.exited.on(resolve)
      void this.#lifeCycle.run(stop).then(resolve)
    })
  }

  /** Certificates are not simulated: a connection has the role that the node has. */
  #identity(): NodeIdentity {
    const { nodeId, raftId, sim } = this.host
    const role = raftId === 0 ? 'worker' : 'manager'
    return { nodeId, role, clusterId: sim.clusterId, key: '', cert: '', ca: '', validFromMs: 0, expiresAtMs: Infinity }
  }

  async #startManager(): Promise<void> {
    const { host, process } = this
    const { sim, managerAddress: address } = host
    const manager = createManager(
      {
        ...{
          dir: `${this.#dir}/swarm`,
          listenAddress: address,
          advertiseAddress: address,
          unlockKey: null,
          tickMs: 100,
        },
        identity: this.#identity(),
        bootstrap: this.#bootstrap(),
      },
      {
        ...{ clock: process, rng: sim.rng, logger: this.#logger, announcedAlerts: this.#announcedAlerts },
        sealNodeKey: async () => {},
        onDemoted: (listener) => {
          this.#onDemoted = listener
        },
        io: {
          dial: this.#dial,
          disk: () => memoryDisk(host),
          listen: async ({ register }) => sim.grpc.listen(process, address, register),
          createRaftNode: (_, { stateMachine }) =>
            new Member(sim.raft, host.raftId, process, host.raftDisk, stateMachine),
          webhook: (request, signal) => sim.receiver.receive(this, request, signal),
          acme: sim.ca.accessFrom(this),
        },
      },
    )
    manager.onRemoved(() => this.#followRole())
    await manager.start()
    this.manager = manager
  }

  #bootstrap(): ManagerOptions['bootstrap'] {
    const { sim } = this.host
    if (sim.view().cluster()) return { kind: 'restart' }
    const spec = ClusterSpec.create({ volumeHomes: true, ...sim.options.cluster })
    const init = { spec, defaultAddressPool: [], subnetSize: 0, dataPathPort: 0, availability: NodeAvailability.ACTIVE }
    return { kind: 'create', init, root: sim.options.root }
  }

  #onSession({ managers, node }: SessionInfo): void {
    if (managers.length > 0) this.host.managers = managers.map((m) => m.address)
    if (node && (node.role === NodeRole.MANAGER) !== (this.host.raftId !== 0)) this.#followRole()
  }

  #followRole(): void {
    const { host, process } = this
    const { sim } = host
    void this.#lifeCycle.run(async () => {
      if (this.#isStopping) return
      if (sim.raft.removed.includes(host.raftId)) {
        const { manager } = this
        this.manager = null
        await manager?.stop()
        this.#onDemoted()
        host.raftId = 0
        host.raftDisk.saved = null
        this.agent.reconnect()
      }
      const node = sim.view().get('node', host.nodeId)
      if (host.raftId !== 0 || node?.role !== NodeRole.MANAGER || node.spec?.desiredRole !== NodeRole.MANAGER) return
      const { leader } = sim.raft
      if (!leader || !sim.raft.hasQuorum(leader) || !sim.network.answers(process, leader.process))
        return void process.after(1000, () => this.#followRole())
      host.raftId = sim.raft.add(host.nodeId, host.managerAddress).raftId
      leader.refresh()
      await this.#startManager()
      this.agent.reconnect()
    })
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
