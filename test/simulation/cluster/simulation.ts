import { ClusterSpec, DataPathMode, NodeAvailability, NodeRole, NodeState, type Service } from '#proto'
import { Emitter, newObjectId, type Rng, ShoalError, seededRng, unavailable } from '../../../src/common/index.js'
import type { Logger } from '../../../src/common/log.js'
import { freeIngressIndex, newNode, signer } from '../../../src/manager/ca/index.js'
import type { Manager } from '../../../src/manager/index.js'
import type { ActiveProblem } from '../../../src/manager/problems/contract.js'
import { type Commit, createStore, type ReadView, type ReplicatedStore } from '../../../src/manager/store/index.js'
import { NodeStateStore } from '../../../src/node/index.js'
import type { Executor } from '../../../src/worker/index.js'
import { pick } from '../../integration/operations/generator.js'
import { Observations } from '../../integration/operations/observations.js'
import { VirtualTime } from '../virtual-time.js'
import type { Violation, Workload } from './contract.js'
import { AcmeServer } from './model/acme.js'
import type { StoredBackup } from './model/backup-node.js'
import { firstIdentity } from './model/certificates.js'
import type { Behaviour, Container } from './model/container.js'
import type { Daemon } from './model/daemon.js'
import { Registry } from './model/engine/registry.js'
import { FileSystem } from './model/file-system.js'
import { Grpc } from './model/grpc.js'
import { Host } from './model/host.js'
import { Kernel } from './model/kernel.js'
import { SimulatedLaptop } from './model/laptop/laptop.js'
import { Network, OUTSIDE } from './model/network.js'
import { ROOT } from './model/node-fs.js'
import { Process } from './model/process.js'
import { RaftGroup } from './model/raft.js'
import { Receiver } from './model/receiver.js'
import { Transfers } from './model/transfers.js'
import type { Laptop } from './operator/contract.js'

export interface SimulationOptions {
  readonly seed: number
  readonly workloads: readonly Workload[]
  /** Names that begin with m are managers, and come first. By default m1, m2, m3, w1 and w2. */
  readonly hosts?: readonly string[]
  /** Whether a node's id is its host's name. */
  readonly hasPlainIds?: boolean
  /** Of the hosts' packages at the start. */
  readonly version?: string
  readonly cluster?: Partial<ClusterSpec>
  /** Whether the leader can act on a rebooted node's first report, which lacks the restore points, as it can with real disks. */
  readonly readsPointsLate?: boolean
  /** Adds to the executor of each daemon, as `withGateway` does. */
  readonly wrapExecutor?: (executor: Executor, daemon: Daemon) => Executor
  /** Gets the steps, the changes of the store and the daemons' logs. */
  readonly trace?: ((line: string) => void) | undefined
}

/** How far the cluster time is behind the time of day, in ms, as after a long time without managers. Code that mixes them fails. */
export const CLUSTER_TIME_LAG_MS = 50 * 3_600_000

/** What the cluster needs from outside. */
export type Dependency = 'registry' | 'CA' | 'receiver' | 'target' | 'target space'

/** A cluster in one process, as actions and checks see it. */
export class Simulation {
  readonly time = new VirtualTime()
  /** The true time, which no fault changes. */
  readonly clock = new Process(this.time)
  readonly rng: Rng
  readonly clusterId = 'simulated'.padEnd(25, '0')
  readonly network: Network
  readonly grpc: Grpc
  readonly raft: RaftGroup
  readonly hosts: Host[] = []
  readonly registry = new Registry(this)
  /** The behaviour of images without contents, by reference. Others have the default. */
  readonly images = new Map<string, Behaviour>()
  /** Called at each start of a container, with its files mounted. What they return overrides the behaviour of its image. */
  readonly programs: ((container: Container) => Behaviour | undefined)[] = []
  /** The directory of the run. Its files are in memory, and node:fs works on them while the run lasts. */
  readonly directory = ROOT
  readonly files = new FileSystem(this.clock)
  readonly kernel = new Kernel(this)
  readonly transfers = new Transfers(this)
  /** The backups on all targets, by the repository's URL, oldest first. */
  readonly repositories = new Map<string, StoredBackup[]>()
  /** The downloads, installations and reboots that hosts have begun, such as "install m2". */
  readonly hostActions: string[] = []
  /** By such an action: its error, or null if the host loses its network during it. */
  readonly hostFailures = new Map<string, string | null>()
  readonly receiver = new Receiver()
  readonly ca = new AcmeServer()
  readonly containerStarted = new Emitter<Container>()
  /** Ends the calls in progress for their callers. The managers go on with them. */
  readonly commandsKilled = new Emitter<void>()
  readonly observations = new Observations()
  readonly violations: Violation[] = []
  readonly #committed = createStore({ clock: this.clock })
  readonly #states = new Map<unknown, unknown>()
  readonly #laptops = new Map<string, Laptop>()
  readonly #down: Dependency[] = []

  constructor(readonly options: SimulationOptions) {
    this.files.makeDirectory(this.directory)
    this.rng = seededRng(options.seed)
    this.network = new Network(this.rng)
    this.grpc = new Grpc(this.network)
    this.raft = new RaftGroup({ clock: this.clock, rng: this.rng, network: this.network, observer: this.#committed })
  }

  /** Forms the cluster. */
  async start(): Promise<void> {
    const [name, ...others] = this.options.hosts ?? ['m1', 'm2', 'm3', 'w1', 'w2']
    const first = this.#newHost(name!)
    this.hosts.push(first)
    // The cluster time begins at the first leader's time of day.
    first.clockOffsetMs = -CLUSTER_TIME_LAG_MS
    first.start()
    await this.initSwarm(first)
    first.clockOffsetMs = 0
    for (const other of others) await this.join(other)
    await this.until('all nodes are ready', () =>
      this.view()
        .list('node')
        .every((n) => n.status?.state === NodeState.NODE_READY && (n.role === NodeRole.WORKER || n.managerStatus)),
    )
  }

  /** `swarm init`. */
  async initSwarm(first: Host): Promise<void> {
    await first.command((node) =>
      node.init({
        ...first.addresses,
        ...{ defaultAddressPool: [], subnetSize: 0, dataPathPort: 4789, forceNewCluster: false },
        dataPath: { mode: DataPathMode.DATA_PATH_VXLAN },
        availability: NodeAvailability.ACTIVE,
        spec: ClusterSpec.create({ volumeHomes: true, ...this.options.cluster }),
      }),
    )
  }

  /** Adds a host. */
  async join(name: string): Promise<Host> {
    const host = this.#newHost(name)
    await this.admit(host)
    this.hosts.push(host)
    host.start()
    return host
  }

  /** Creates a host's node and files as the first step of a join does. Its next daemon continues the join. */
  async admit(host: Host): Promise<void> {
    const role = host.name.startsWith('m') ? NodeRole.MANAGER : NodeRole.WORKER
    const identity = await this.retry(async () => {
      const ca = signer(this.view().cluster()!)
      const issued = await firstIdentity(host, role === NodeRole.MANAGER ? 'manager' : 'worker', ca)
      await this.call(
        () =>
          this.leaderStore().update((tx) => {
            if (signer(tx.cluster()!).trust !== ca.trust) throw unavailable('rootChanged', 'the root CA has changed')
            if (!tx.get('node', host.nodeId))
              tx.create('node', newNode(host.nodeId, role, NodeAvailability.ACTIVE, issued.cert, freeIngressIndex(tx)))
          }),
        this.leader(),
      )
      return issued
    })
    const remoteManagers = this.raft.members.map(({ nodeId, address }) => ({ nodeId, address }))
    await new NodeStateStore(host.swarmDir).save({ ...host.addresses, remoteManagers, autolock: false }, identity)
  }

  #newHost(name: string): Host {
    const nodeId = this.options.hasPlainIds ? name : `${name}x${newObjectId()}`.slice(0, 25)
    return new Host(this, name, nodeId, `192.0.2.${this.next('host')}`)
  }

  /** Everything that is committed. A manager may not have applied it yet. */
  view(): ReadView {
    return this.#committed.view()
  }

  onCommit(listener: (commit: Commit) => void): () => void {
    return this.#committed.onCommit(listener)
  }

  /** For a state that no command leads to. */
  leaderStore(): ReplicatedStore {
    if (!this.raft.leader) throw unavailable('noLeader', 'the swarm does not have a leader')
    return this.raft.leader.machine as ReplicatedStore
  }

  /** By name or node id. */
  host(reference: string | undefined): Host | undefined {
    return this.hosts.find((host) => host.name === reference || host.nodeId === reference)
  }

  /** The same one for each name. */
  laptop(name: string): Laptop {
    if (!this.#laptops.has(name)) this.#laptops.set(name, new SimulatedLaptop(this, name))
    return this.#laptops.get(name)!
  }

  leader(): Host | undefined {
    return this.host(this.raft.leader?.process.host.name)
  }

  service(name: string): Service | null {
    return this.view().byName('service', name)
  }

  /** The containers of tasks that really run, whatever the managers know. */
  containers(service?: string): Container[] {
    const found: Container[] = []
    for (const host of this.hosts)
      for (const c of host.containers.values())
        if (c.isRunning && c.isTask && c.service === (service ?? c.service)) found.push(c)
    return found
  }

  /** The running containers of `run` and `compose`. */
  standaloneContainers(): Container[] {
    return this.hosts.flatMap((host) => host.running().filter(({ isTask }) => !isTask))
  }

  /** What `shoal status` shows on the leader. */
  problems(): readonly ActiveProblem[] {
    return this.leader()?.daemon?.manager?.monitoring.status.current().problems ?? []
  }

  /**
   * A request to the API of a manager, by default any that runs. Once `signal` has fired, the client can send no further one.
   * @throws unavailable if the daemon or the client exits meanwhile
   */
  call<T>(request: (manager: Manager, signal: AbortSignal) => Promise<T>, host?: Host): Promise<T> {
    const { manager, process } =
      (
        host ??
        pick(
          this.rng,
          this.hosts.filter((h) => h.daemon?.manager),
        )
      )?.daemon ?? {}
    const stops: (() => void)[] = []
    return new Promise<T>((resolve, reject) => {
      const connection = new AbortController()
      const lost = (): void => {
        connection.abort(unavailable('connectionLost', 'no connection to the daemon'))
        reject(connection.signal.reason)
      }
      if (!manager || !process) return lost()
      stops.push(process.exited.on(lost), this.commandsKilled.on(lost))
      process
        .sleep(1)
        .then(() => request(manager, connection.signal))
        .then(resolve, reject)
    }).finally(() => stops.map((stop) => stop()))
  }

  /** Repeats a command for as long as the cluster is unavailable, or the object was changed meanwhile. */
  async retry<T>(command: () => Promise<T>): Promise<T> {
    for (;;) {
      try {
        return await command()
      } catch (e) {
        if (!(e instanceof ShoalError) || (e.kind !== 'unavailable' && !/out of sequence/.test(e.message))) throw e
      }
      await this.clock.sleep(2000)
    }
  }

  /** @throws if that takes longer than `timeoutMs`, which fails the run */
  async until(what: string, isMet: () => unknown, timeoutMs = 3_600_000): Promise<void> {
    for (const endMs = this.time.now + timeoutMs; !isMet(); await this.clock.sleep(500))
      if (this.time.now > endMs) throw new Error(`timed out waiting until ${what}`)
  }

  async takeDown(dependency: Dependency, ms: number): Promise<void> {
    this.#down.push(dependency)
    await this.clock.sleep(ms)
    this.#down.splice(this.#down.indexOf(dependency), 1)
  }

  isDown(dependency: Dependency): boolean {
    return this.#down.includes(dependency)
  }

  reaches(host: Host, dependency: Dependency): boolean {
    return !this.isDown(dependency) && this.network.connects(host.name, OUTSIDE)
  }

  /** Whether a fault has lasted until this true time or later. With `names`, one of these. */
  hadFault(sinceMs = 0, names?: readonly string[]): boolean {
    return this.observations.faults.some((fault) => fault.endedMs >= sinceMs && (names?.includes(fault.name) ?? true))
  }

  /** This run's only instance of the class. */
  state<T>(type: new (sim: Simulation) => T): T {
    if (!this.#states.has(type)) this.#states.set(type, new type(this))
    return this.#states.get(type) as T
  }

  /** 1, 2, 3 and so on, for each name. */
  next(counter: string): number {
    const value = Number(this.#states.get(counter) ?? 0) + 1
    this.#states.set(counter, value)
    return value
  }

  /** Records a violation, which ends the run. */
  fail(check: string, message: string): void {
    this.log(`VIOLATION of ${check}: ${message}`)
    this.violations.push({ check, message })
  }

  crash(error: unknown): void {
    this.fail('no-crash', (error as Error)?.stack ?? JSON.stringify(error))
  }

  log(line: string): void {
    this.options.trace?.(`${new Date(this.clock.now()).toISOString().slice(11, 23)} ${line}`)
  }

  /** Daemons catch and log most errors, so those of programming are looked for here. */
  loggerOf(host: Host): Logger {
    const write = (message: string, fields: { error?: unknown } = {}): void => {
      if (this.options.trace) this.log(`  ${host.name}: ${message} ${JSON.stringify(fields)}`)
      if (/TypeError|RangeError|Cannot read prop|is not a function/.test(String(fields.error)))
        this.fail('no-crash', `${host.name}: ${message}: ${fields.error}`)
      const kernelFile = /ENOENT.*'(\/(proc|sys)\/.*)'/.exec(String(fields.error))?.[1]
      if (kernelFile && message === 'request failed') this.fail('not-simulated', `${kernelFile} is not simulated`)
    }
    const logger: Logger = { debug() {}, info: write, warn: write, error: write, child: () => logger }
    return logger
  }
}
