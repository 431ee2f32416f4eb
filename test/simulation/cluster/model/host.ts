import type { NodeDescription, Task, TaskResponses } from '#proto'
import { intBetween, parseWithChecksum, unavailable } from '../../../../src/common/index.js'
import type { NodeAddresses } from '../../../../src/node/addresses.js'
import type { ClusterNode } from '../../../../src/node/index.js'
import type { NodeState } from '../../../../src/node/node-state-store.js'
import type { NetworkRecord } from '../../../../src/overlay/index.js'
import type { JobStatus, MaintenanceHost, PackageJob } from '../../../../src/worker/maintenance/contract.js'
import type { Simulation } from '../simulation.js'
import { BarrierProxy } from './barriers.js'
import type { Container } from './container.js'
import { Daemon } from './daemon.js'
import { Disk } from './disk.js'
import { ImageDisk } from './engine/images.js'
import { Leases } from './leases.js'
import { LogNode } from './log-node.js'
import type { RaftDisk, RaftGroup } from './raft.js'

/** systemd kills a daemon that has not stopped by then, in ms. */
const STOP_TIMEOUT_MS = 90_000

/** How long a fault lasts: in ms, or until a promise resolves. */
type FaultDuration = number | Promise<void>

/** A machine: what outlives a daemon, with its init system and package manager. */
export class Host implements MaintenanceHost {
  readonly logs = new LogNode()
  daemon: Daemon | null = null
  clockOffsetMs = 0
  version: string
  /** 0 if it requires no reboot. */
  rebootRequiredSinceMs = 0
  boots = 0
  /** The digest of the uploaded package that its last download has used; null for the apt source. */
  upload: string | null = null
  /** How many other programs listen on the manager's port. */
  portUsers = 0
  /** Replaces fields of what the node reports. Set it with `describe`. */
  description: Partial<NodeDescription> = {}
  /** What its gateway reports of the responses of tasks. */
  takeResponses: () => TaskResponses[] = () => []
  readonly raftDisk: RaftDisk = { raftId: 0, saved: null, full: 0, stalled: 0 }
  /** Set if it is a manager of a second swarm, which has split from the simulation's. */
  raftGroup: RaftGroup | null = null
  readonly disk: Disk
  readonly proxy = new BarrierProxy(this)
  /** The features that its daemon does not report. */
  readonly missingFeatures = new Set<string>()
  readonly leases: Leases = new Leases(this)
  /** By id. That of a task's container is the task's, which is also the key of `records`. */
  readonly containers = new Map<string, Container>()
  readonly records = new Map<string, Task>()
  /** What its manager has written through `ManagerIo.disk`, by path. */
  readonly files = new Map<string, Uint8Array>()
  /** The names of its images without contents. */
  readonly images = new Set<string>()
  readonly imageDisk = new ImageDisk()
  /** Its local networks, by id. */
  readonly networks = new Map<string, NetworkRecord>()
  /** How many reasons there are for the daemon not to run. */
  #holds = 0
  #reconnect: (() => void) | null = null
  #job: JobStatus = { state: 'lost' }
  #installing: string | null = null

  constructor(
    readonly sim: Simulation,
    readonly name: string,
    /** A host that joins again gets another. */
    public nodeId: string,
    readonly address: string,
  ) {
    this.version = sim.options.version ?? '0.3.0'
    sim.files.makeDirectory(this.swarmDir)
    this.disk = new Disk(this)
  }

  get managerAddress(): string {
    return `${this.address}:2377`
  }

  get addresses(): NodeAddresses {
    return { listenAddress: this.managerAddress, advertiseAddress: this.managerAddress, dataPathAddress: this.address }
  }

  get swarmDir(): string {
    return `${this.sim.directory}/${this.name}/swarm`
  }

  /** 0 unless it has the log of a voter. */
  get raftId(): number {
    const { raftId } = this.raftDisk
    return this.sim.files.find(`${this.swarmDir}/raft/keys.json`) && !this.sim.raft.isLearner(raftId) ? raftId : 0
  }

  /** The managers that it knows of. */
  get managers(): readonly string[] {
    const text = this.readFile('node.json')
    return text ? parseWithChecksum<NodeState>(text).remoteManagers.map(({ address }) => address) : []
  }

  get isConnected(): boolean {
    return this.daemon?.agent?.connected ?? false
  }

  /** @param path relative to `swarmDir` */
  readFile(path: string): string | undefined {
    return this.sim.files.find(`${this.swarmDir}/${path}`)?.data.toString()
  }

  /** A request to this host's daemon. @throws unavailable if that does not run, or exits meanwhile */
  command<T>(request: (node: ClusterNode) => Promise<T>): Promise<T> {
    const { daemon } = this
    return new Promise((resolve, reject) => {
      const lost = (): void => reject(unavailable('connectionLost', 'no connection to the daemon'))
      if (!daemon) return lost()
      const stop = daemon.process.exited.on(lost)
      void daemon.started
        .then(() => daemon.process.sleep(1))
        .then(() => (daemon.isStopping ? lost() : request(daemon.node).then(resolve, reject)))
        .finally(stop)
    })
  }

  /** `shoal node update --manager` with the current managers, as soon as the daemon runs. */
  updateManagers(): Promise<void> {
    const { sim } = this
    return sim.retry(() =>
      this.command((node) => node.move({ ...this.addresses, managers: sim.raft.members.map((m) => m.address) })),
    )
  }

  running(): Container[] {
    return [...this.containers.values()].filter((container) => container.isRunning)
  }

  describe(fields: Partial<NodeDescription>): void {
    const { daemon } = this
    this.description = fields
    daemon?.process.after(0, () => daemon.agent?.updateDescription())
  }

  start(): void {
    this.daemon = new Daemon(this)
  }

  /** Each of these resolves when the fault has ended. They can overlap. */
  async killDaemon(duration: FaultDuration): Promise<void> {
    const { sim } = this
    this.#holds++
    this.daemon?.process.kill()
    this.daemon = null
    sim.network.changed.emit()
    await this.#end(duration)
    if (--this.#holds === 0) this.start()
  }

  async powerOff(duration: FaultDuration): Promise<void> {
    const off = Promise.all([this.isolate(duration), this.killDaemon(duration)])
    this.boots++
    this.leases.kill()
    this.proxy.kill()
    this.disk.powerOff()
    this.rebootRequiredSinceMs = 0
    this.#installing = null
    if (this.#job.state === 'running') this.#job = { state: 'lost' }
    for (const container of this.containers.values()) container.end(255, true)
    await off
  }

  isolate(duration: FaultDuration): Promise<void> {
    return this.#end(duration).then(this.#cutLinks())
  }

  #end(duration: FaultDuration): Promise<void> {
    return typeof duration === 'number' ? this.sim.clock.sleep(duration) : duration
  }

  /** Isolates it until `reconnect`. */
  disconnect(): void {
    this.#reconnect ??= this.#cutLinks()
  }

  reconnect(): void {
    this.#reconnect?.()
    this.#reconnect = null
  }

  #cutLinks(): () => void {
    return this.sim.network.cut((from, to) => from === this.name || to === this.name)
  }

  async freeze(ms: number): Promise<void> {
    const { clock, network, time } = this.sim
    const process = this.daemon?.process
    if (process) process.pausedUntil = Math.max(process.pausedUntil, time.now + ms)
    network.changed.emit()
    await clock.sleep(ms)
    network.changed.emit()
  }

  async restartDaemon(ms = 1000): Promise<void> {
    await this.#stopDaemon({ isRestart: true })
    await this.killDaemon(ms)
  }

  async #stopDaemon(options?: { isRestart: boolean }): Promise<void> {
    await Promise.race([this.daemon?.stop(options), this.sim.clock.sleep(STOP_TIMEOUT_MS)])
  }

  detect = async () => ({ bootId: `boot${this.boots}`, upgradeUnsupported: '', rebootUnsupported: '' })
  rebootRequiredMs = async () => this.rebootRequiredSinceMs
  jobStatus = async () => this.#job

  async startJob({ action, version, upload }: PackageJob): Promise<void> {
    if (action === 'download') this.upload = upload ?? null
    const { sim, boots } = this
    const error = this.#begin(action)
    this.#job = { state: 'running' }
    sim.clock.after(intBetween(sim.rng, 1000, 8000), () => {
      if (this.boots !== boots) return
      if (action === 'download' || error !== '') this.#job = { state: 'ended', error }
      else {
        this.version = this.#installing = version
        void this.restartDaemon()
      }
    })
  }

  async signalReady(version: string): Promise<void> {
    if (version === this.#installing) this.#job = { state: 'ended', error: '' }
  }

  async reboot(): Promise<void> {
    const error = this.#begin('reboot')
    if (error !== '') throw new Error(error)
    void this.#stopDaemon().then(() => this.powerOff(intBetween(this.sim.rng, 5000, 25_000)))
  }

  /** Returns the error with which the action is to fail, or "". */
  #begin(action: PackageJob['action'] | 'reboot'): string {
    const text = `${action} ${this.name}`
    this.sim.log(text)
    this.sim.hostActions.push(text)
    const failure = this.sim.hostFailures.get(text)
    if (failure === null) this.disconnect()
    return failure ?? ''
  }
}
