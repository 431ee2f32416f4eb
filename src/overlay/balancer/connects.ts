import type { Clock, Logger, Timer } from '../../common/index.js'
import { hasErrno, type NativeConnects, type NetNative } from '../native.js'
import type { BalancedService } from './container-table.js'
import { type ServiceList, stepsTo } from './service-list.js'

/** The services that containers on the same networks know. */
interface Table {
  readonly id: number
  parts: readonly ServiceList[]
  /** How many backends the kernel has of each virtual address. */
  readonly counts: Map<string, number>
  readonly users: Set<string>
  /** Whether the kernel knows the table. Until then nothing has to be written. */
  isTold: boolean
  /** Resolves when the kernel has everything up to now. */
  written: Promise<void>
}

/** A virtual address, the number of its backends before, and those that it has now. */
type Change = readonly [string, number, readonly string[]]

/** Containers often come together, with their services. So long they are collected, in ms. */
const DELAY_MS = 200

/**
 * Leads TCP connections of containers to virtual addresses to a backend when they begin, so that their packets need no
 * translation. The rules in the containers' namespaces (container-table.ts) remain for everything else: other
 * protocols, services whose clients keep to one backend, kernels that do not allow this, and the time without a daemon.
 */
export class Connects {
  readonly #tables = new Map<string, Table>()
  /** The tables of namespaces, by their paths. */
  readonly #used = new Map<string, Table>()
  #kernel: Promise<NativeConnects | null> | null = null
  /** The namespaces whose table is to be told. */
  readonly #moving = new Set<string>()
  #soon: Timer | null = null
  #moved: Promise<void> = Promise.resolve()
  #lastId = 0

  constructor(
    private readonly m: {
      readonly native: Pick<NetNative, 'netConnects'>
      readonly clock: Pick<Clock, 'after'>
      readonly log: Logger
    },
  ) {}

  /**
   * Has connections from this namespace go where the services' lists say. `networks`: the ids of their networks, which
   * containers have in common that know the same services. Resolves when that is so for a container that was on these
   * networks before. One that joins them is led by the rules until a moment later, so that its start need not wait.
   */
  async follow(netns: string, networks: readonly string[], parts: readonly ServiceList[]): Promise<void> {
    const key = networks.join(' ')
    const before = this.#used.get(netns) ?? null
    const table = this.#tables.get(key) ?? (parts.some((p) => p.services.size > 0) ? this.#make(key, parts) : null)
    if (table?.isTold) this.#write(table, parts)
    else if (table) table.parts = parts
    if (before === table) return table?.written
    if (table) this.#used.set(netns, table)
    else this.#used.delete(netns)
    before?.users.delete(netns)
    table?.users.add(netns)
    this.#moving.add(netns)
    this.#soon ??= this.m.clock.after(DELAY_MS, () => this.#moveAll())
  }

  /** To be called when the container has ended. */
  drop(netns: string): void {
    if (this.#used.has(netns)) void this.follow(netns, [], [])
  }

  /** Resolves when the kernel knows everything up to now. */
  async settled(): Promise<void> {
    this.#moveAll()
    await this.#moved
    await Promise.all([...this.#tables.values()].map((t) => t.written))
  }

  /** New connections are led by the rules alone again. */
  async close(): Promise<void> {
    this.#soon?.cancel()
    this.#moving.clear()
    await this.#moved
    await (await this.#kernel)?.close()
  }

  /** Tells the kernel which table each container uses that has joined or left networks. */
  #moveAll(): void {
    this.#soon?.cancel()
    this.#soon = null
    this.#moved = this.#moved.then(async () => {
      const moving = [...this.#moving]
      this.#moving.clear()
      for (const netns of moving) await this.#move(netns)
      this.#sweep()
    })
  }

  async #move(netns: string): Promise<void> {
    try {
      const kernel = await this.#open()
      const table = this.#used.get(netns)
      if (table && !table.isTold) {
        table.isTold = true
        this.#change(table, servicesOf(table.parts))
      }
      await table?.written
      await kernel?.use(netns, table?.id ?? 0)
    } catch (e) {
      // With these, the container has ended.
      if (!hasErrno(e, 'ENOENT', 'EINVAL'))
        this.m.log.warn('packets of a container to virtual addresses are translated', { netns, error: String(e) })
    }
  }

  #make(key: string, parts: readonly ServiceList[]): Table {
    const id = ++this.#lastId
    const table = { id, parts, counts: new Map(), users: new Set<string>(), isTold: false, written: Promise.resolve() }
    this.#tables.set(key, table)
    return table
  }

  #write(table: Table, parts: readonly ServiceList[]): void {
    const steps = stepsTo(table.parts, parts)
    table.parts = parts
    if (steps) {
      for (const { gone, now } of steps) this.#change(table, [...gone.map(withoutBackends), ...now])
      return
    }
    const now = servicesOf(parts)
    const left = new Set(now.map((s) => s.virtualIp))
    const gone = [...table.counts.keys()].filter((virtualIp) => !left.has(virtualIp))
    this.#change(table, [...gone.map((virtualIp) => ({ virtualIp, backends: [] })), ...now])
  }

  #change(table: Table, services: readonly BalancedService[]): void {
    const last = new Map(services.map((s) => [s.virtualIp, s]))
    const changes: Change[] = []
    for (const [virtualIp, { backends, affinity }] of last) {
      const before = table.counts.get(virtualIp) ?? 0
      const now = affinity ? [] : backends
      if (before === 0 && now.length === 0) continue
      changes.push([virtualIp, before, now])
      if (now.length > 0) table.counts.set(virtualIp, now.length)
      else table.counts.delete(virtualIp)
    }
    if (changes.length === 0) return
    table.written = table.written.then(async () => (await this.#open())?.set(table.id, JSON.stringify(changes)))
  }

  /** Removes the tables that no container uses any more. */
  #sweep(): void {
    for (const [key, table] of this.#tables)
      if (table.users.size === 0) {
        this.#tables.delete(key)
        this.#change(
          table,
          [...table.counts.keys()].map((virtualIp) => ({ virtualIp, backends: [] })),
        )
      }
  }

  #open(): Promise<NativeConnects | null> {
    this.#kernel ??= this.m.native.netConnects().then((kernel) => {
      if (!kernel) this.m.log.info('packets to virtual addresses are translated: this kernel does not lead connections')
      return kernel
    })
    return this.#kernel
  }
}

const withoutBackends = ({ virtualIp }: BalancedService): BalancedService => ({ virtualIp, backends: [] })

const servicesOf = (parts: readonly ServiceList[]): BalancedService[] => parts.flatMap((p) => [...p.services.values()])
