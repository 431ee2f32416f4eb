// shoal-lease, its records, and the fences in the kernel. test/worker/failover/lease-process.test.ts tests the real ones.
import { Emitter, intBetween } from '../../../../src/common/index.js'
import { LEASE_MS } from '../../../../src/common/rules/volume-failover.js'
import type {
  FenceRecord,
  GrantRecord,
  LeaseConfig,
  LeaseProgram,
  LeaseRequest,
  LeaseStatus,
  RecordStore,
} from '../../../../src/worker/failover/contract.js'
import { PROGRAM_TIMEOUT_MS, RENEW_MS } from '../../../../src/worker/failover/options.js'
import type { Host } from './host.js'
import { Process } from './process.js'

/** In the simulation's time. Without a grant, when the lease was configured. */
interface Grant {
  readonly epoch: number | null
  readonly atMs: number
}

/** The moments at which a fault can be timed. */
export type LeaseEvent = 'request sent' | 'fence write' | 'claim written' | 'container start'

/** A host's part. */
export class Leases {
  process: Process | null = null
  /** How many faults close the port, and make the volumes read-only. */
  blocked = 0
  readOnly = 0
  stalledUntilMs = 0
  areRecordsDamaged = false
  readonly events = new Emitter<LeaseEvent>()
  readonly #fences = new Map<string, FenceRecord>()
  readonly #claims = new Map<string, GrantRecord>()
  #config: LeaseConfig = { requests: [], grants: [] }
  #grants = new Map<string, Grant>()

  constructor(private readonly host: Host) {}

  /** By `volume unfence`. */
  get isOverridden(): boolean {
    return [...this.#fences.values()].some((fence) => fence.isOverridden)
  }

  /** When the lease was last granted, in the simulation's time. */
  renewedMs(leaseId: string): number {
    const grant = this.#grants.get(leaseId)
    return grant && grant.epoch !== null ? grant.atMs : Number.NEGATIVE_INFINITY
  }

  kill(): void {
    this.process?.kill()
    this.process = null
    this.#config = { requests: [], grants: [] }
    this.#grants.clear()
  }

  modulesOf(daemon: Process): {
    program: LeaseProgram
    fenceStore: RecordStore<FenceRecord>
    grantStore: RecordStore<GrantRecord>
  } {
    const { sim, raftDisk } = this.host
    const io = async (): Promise<void> => {
      await daemon.sleep(intBetween(sim.rng, 1, 40))
      while (raftDisk.stalled > 0 || sim.time.now < this.stalledUntilMs) await daemon.sleep(500)
    }
    const store = <T extends FenceRecord | GrantRecord>(disk: Map<string, T>): RecordStore<T> => ({
      load: async () => new Map([...disk].map(([id, record]) => [id, this.areRecordsDamaged ? null : record])),
      save: async (id, record) => {
        if ('epoch' in record) this.events.emit('fence write')
        await io()
        if (raftDisk.full > 0) throw new Error('ENOSPC: no space left on device')
        disk.set(id, record)
        if ((record as GrantRecord).claimedEpoch) this.events.emit('claim written')
      },
      remove: (id) => io().then(() => void disk.delete(id)),
    })
    const sync: LeaseProgram['sync'] = async (config) => {
      if (this.process || config.requests.length + config.grants.length > 0)
        await daemon.sleep(this.process?.isFrozen ? 2 * PROGRAM_TIMEOUT_MS : 1)
      if (this.process?.isFrozen) this.kill()
      this.#configure(config)
      const statuses = new Map([...this.#grants].map(([id, grant]) => [id, this.#statusOf(grant)]))
      return { listenError: '', requests: statuses, grants: statuses }
    }
    return { program: { sync }, fenceStore: store(this.#fences), grantStore: store(this.#claims) }
  }

  #statusOf({ epoch, atMs }: Grant): LeaseStatus {
    const sinceGrantMs = this.host.sim.time.now - atMs
    return { grantedEpoch: epoch, sinceGrantMs, hasVolumeFailed: this.readOnly > 0, fenceError: '' }
  }

  #configure(config: LeaseConfig): void {
    const { sim, containers } = this.host
    const ids = [...config.requests, ...config.grants].map((lease) => lease.leaseId)
    this.#config = config
    this.#grants = new Map(ids.map((id) => [id, this.#grants.get(id) ?? { epoch: null, atMs: sim.time.now }]))
    if (ids.length === 0) this.kill()
    else if (!this.process) {
      this.process = new Process(sim.time, this.host)
      this.process.every(RENEW_MS, () => this.#config.requests.map((request) => this.#request(request)))
    }
    for (const request of config.requests) {
      for (const id of request.unfenced) containers.get(id)?.fences.delete(request.volumeId)
      this.#updateFences(request)
    }
  }

  #updateFences({ volumeId, leaseId, fenced }: LeaseRequest): void {
    const { epoch, atMs } = this.#grants.get(leaseId)!
    for (const { fences } of fenced.flatMap((id) => this.host.containers.get(id) ?? []))
      fences.set(volumeId, epoch === null ? (fences.get(volumeId) ?? 0) : atMs + LEASE_MS)
  }

  #request({ leaseId, key, epoch, standbyAddress }: LeaseRequest): void {
    const { time, hosts } = this.host.sim
    const standby = hosts.find((host) => host.address === standbyAddress)?.leases
    if (!standby || this.readOnly > 0) return
    const [requestedMs, sender] = [time.now, this.process]
    this.#send(standby, () => {
      const grant = standby.#config.grants.find((g) => g.leaseId === leaseId && g.key === key)
      if (!grant || (epoch !== 0 && epoch <= grant.claimedEpoch)) return
      standby.#grants.set(leaseId, { epoch, atMs: time.now })
      standby.#send(this, () => {
        const request = this.#config.requests.find((r) => r.leaseId === leaseId && r.epoch === epoch)
        if (!request || this.process !== sender) return
        this.#grants.set(leaseId, { epoch, atMs: requestedMs })
        this.#updateFences(request)
      })
    })
    this.events.emit('request sent')
  }

  /** A datagram waits in the socket of a frozen process. */
  #send(to: Leases, receive: () => void): void {
    const { network } = this.host.sim
    if (this.blocked + to.blocked === 0 && network.delivers(this.host.name, to.host.name))
      to.process?.after(network.delayMs(this.host.name, to.host.name), receive)
  }
}
