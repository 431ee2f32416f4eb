import type { NodeDescription, Task } from '#proto'
import { intBetween } from '../../../../src/common/index.js'
import type { JobStatus, MaintenanceHost, PackageJob } from '../../../../src/worker/maintenance/contract.js'
import type { Simulation } from '../simulation.js'
import { Daemon } from './daemon.js'
import { SimulatedDisk } from './disk.js'
import type { Container } from './executor.js'
import { Leases } from './leases.js'
import type { RaftDisk } from './raft.js'

/** systemd kills a daemon that has not stopped by then, in ms. */
const STOP_TIMEOUT_MS = 90_000

/** A machine: what outlives a daemon, with its init system and package manager. */
export class Host implements MaintenanceHost {
  daemon: Daemon | null = null
  clockOffsetMs = 0
  version: string
  /** 0 if it requires no reboot. */
  rebootRequiredSinceMs = 0
  boots = 0
  /** 0 on a worker. */
  raftId = 0
  /** Replaces fields of what the node reports. Set it with `describe`. */
  description: Partial<NodeDescription> = {}
  /** The managers that it knows of. */
  managers: readonly string[] = []
  readonly raftDisk: RaftDisk = { saved: null, full: 0, stalled: 0 }
  readonly disk: SimulatedDisk
  readonly leases: Leases = new Leases(this)
  /** By task id, like `records`. */
  readonly containers = new Map<string, Container>()
  readonly records = new Map<string, Task>()
  /** What its manager has written through `ManagerIo.disk`, by path. */
  readonly files = new Map<string, Uint8Array>()
  readonly images = new Set<string>()
  /** How many reasons there are for the daemon not to run. */
  #holds = 0
  #reconnect: (() => void) | null = null
  #job: JobStatus = { state: 'lost' }
  #installing: string | null = null

  constructor(
    readonly sim: Simulation,
    readonly name: string,
    readonly nodeId: string,
    readonly address: string,
  ) {
    this.version = sim.options.version ?? '0.3.0'
    this.disk = new SimulatedDisk(name, sim.directories)
  }

  get managerAddress(): string {
    return `${this.address}:2377`
  }

  running(): Container[] {
    return [...this.containers.values()].filter((container) => container.isRunning)
  }

  describe(fields: Partial<NodeDescription>): void {
    const { daemon } = this
    this.description = fields
    daemon?.process.after(0, () => daemon.agent.updateDescription())
  }

  start(): void {
    this.daemon = new Daemon(this)
  }

  /** Each of these resolves when the fault has ended. They can overlap. */
  async killDaemon(ms: number): Promise<void> {
    const { sim } = this
    this.#holds++
    this.daemon?.process.kill()
    this.daemon = null
    sim.network.changed.emit()
    await sim.clock.sleep(ms)
    if (--this.#holds === 0) this.start()
  }

  async powerOff(ms: number): Promise<void> {
    const off = Promise.all([this.isolate(ms), this.killDaemon(ms)])
    this.boots++
    this.leases.kill()
    this.rebootRequiredSinceMs = 0
    this.#installing = null
    if (this.#job.state === 'running') this.#job = { state: 'lost' }
    for (const container of this.containers.values()) container.end(255, true)
    await off
  }

  isolate(ms: number): Promise<void> {
    return this.sim.clock.sleep(ms).then(this.#cutLinks())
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

  async startJob({ action, version }: PackageJob): Promise<void> {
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
