import { closeSync, openSync } from 'node:fs'
import { stat } from 'node:fs/promises'
import { join } from 'node:path'
import { type ChangeScope, mergeScopes } from '../change-scope.js'
import type { OverlayContext } from '../context.js'
import { isV6 } from '../ip.js'
import { hasErrno } from '../native.js'
import type { NameTable } from './name-table.js'
import { partialTableLines, type SandboxDnsConfig, sandboxLines, tableLines } from './resolver-protocol.js'

/** The address that containers query. */
export const DNS_ADDRESS = '127.0.0.11'
/** The port in a container's namespace that queries are redirected to. */
export const DNS_PORT = 40053

/** How long answers about containers may be kept, so that a moved service is soon found again. */
const TTL_SECONDS = 2
/** How many upstream queries of one container may be in flight. Further ones are refused. */
const FORWARDS_MAX = 128
/** How long to wait for another server, in ms. */
const FORWARD_TIMEOUT_MS = 2000
/** How long to wait, in ms, before a resolver that exited unexpectedly is restarted. */
const RESTART_DELAY_MS = 500
/** The sockets of this many containers go into one message. The kernel takes 253 descriptors at once. */
const SANDBOXES_PER_MESSAGE = 60

/** The socket by which the daemon talks to the resolver. */
export const resolverSocket = (runDir: string): string => join(runDir, 'resolver.sock')

interface SandboxEntry {
  readonly netns: string
  box: SandboxDnsConfig
  /** Its configuration in the resolver's protocol. */
  line: string
  /** The line that was last sent; null if the resolver has no sockets of this container yet. */
  sentLine: string | null
}

/**
 * Starts and configures shoal-resolver (native/resolver), which holds the containers' DNS sockets and keeps answering
 * while no daemon runs. Related changes are sent in one message, which is applied atomically.
 */
export class ResolverSupervisor {
  readonly #sandboxes = new Map<string, SandboxEntry>()
  /** The lines of each network's table, as last sent. */
  readonly #tables = new Map<string, Map<string, string>>()
  /** Networks whose names have changed; null if any name of the network may have. */
  readonly #changed = new Map<string, ChangeScope | null>()
  /** Names of changed networks, collected ahead of time. */
  readonly #prepared = new Map<string, NameTable>()
  /** Removed or unknown containers whose sockets the resolver still holds. */
  readonly #orphans = new Set<string>()
  /** Nothing is sent before all containers were set. Until then, the previous daemon's configuration applies. */
  #isReady = false
  /** The resolver may have tables of an earlier daemon, which only a complete new set can replace. */
  #needsFullSync = true
  #isStopping = false
  #pid = 0
  #running: Promise<void> | null = null
  #next: Promise<void> | null = null

  constructor(
    private readonly ctx: OverlayContext,
    private readonly tableOf: (networkId: string, only: ChangeScope | null) => NameTable,
  ) {}

  get #path(): string {
    return resolverSocket(this.ctx.options.runDir)
  }

  /**
   * Finds the program that an earlier daemon has started, with its sockets, and brings it up to date. If there is none,
   * one is started when it is needed.
   */
  async start(): Promise<void> {
    const found = await this.#list()
    if (!found) return
    for (const id of found.boxes) this.#orphans.add(id)
    const own = await stat(this.ctx.options.resolver, { bigint: true })
    const mtime = `${own.mtimeNs / 1_000_000_000n}.${String(own.mtimeNs % 1_000_000_000n).padStart(9, '0')}`
    if (found.program !== `${own.ino} ${mtime}`) {
      const fd = openSync(this.ctx.options.resolver, 'r')
      try {
        await this.ctx.native.localRequest(this.#path, 'become\t0\n', [fd])
      } finally {
        closeSync(fd)
      }
    }
    void this.#supervise(found.pid)
  }

  /** To be called when all containers that still run have been set. The sockets of others are then closed. */
  async ready(): Promise<void> {
    this.#isReady = true
    for (const id of this.#sandboxes.keys()) this.#orphans.delete(id)
    await this.flush()
  }

  /** `netns`: the namespace with the container's sockets. */
  set(id: string, netns: string, box: SandboxDnsConfig): void {
    const entry = this.#sandboxes.get(id)
    const line = sandboxLines(id, box)
    if (entry) Object.assign(entry, { box, line })
    else this.#sandboxes.set(id, { netns, box, line, sentLine: this.#orphans.delete(id) ? '' : null })
  }

  setMemberships(id: string, memberships: SandboxDnsConfig['memberships']): void {
    const entry = this.#sandboxes.get(id)
    if (entry) this.set(id, entry.netns, { ...entry.box, memberships })
  }

  /** When `flush` has resolved, the namespace has no sockets any more. */
  drop(id: string): void {
    if (this.#sandboxes.get(id)?.sentLine != null) this.#orphans.add(id)
    this.#sandboxes.delete(id)
  }

  /** Notes that names of the network have changed: only these, or with null any of them. */
  change(networkId: string, only: ChangeScope | null): void {
    this.#prepared.delete(networkId)
    const known = this.#changed.get(networkId)
    this.#changed.set(networkId, known === undefined ? only : mergeScopes(known, only))
  }

  /** Collects all names of a changed network now instead of with the next `flush`. */
  prepare(networkId: string): void {
    if (this.#isReady && this.#changed.get(networkId) === null)
      this.#prepared.set(networkId, this.tableOf(networkId, null))
  }

  /** Resolves when the program answers from everything that was set so far. */
  flush(): Promise<void> {
    if (!this.#isReady) return Promise.resolve()
    if (!this.#running) {
      this.#running = this.#run()
      return this.#running
    }
    this.#next ??= this.#running.then(() => {
      this.#next = null
      this.#running = this.#run()
      return this.#running
    })
    return this.#next
  }

  /** `ends`: no container keeps running, so the resolver is stopped too. */
  async stop(ends: boolean): Promise<void> {
    await this.#running
    this.#isStopping = true
    if (ends) await stopResolver(this.ctx)
  }

  async #run(): Promise<void> {
    await null // batches the changes of this tick
    try {
      await this.#sync().catch(async (e: unknown) => {
        if (!hasErrno(e, 'ENOENT', 'ECONNREFUSED')) throw e
        this.#reset()
        await this.#launch()
        await this.#sync()
      })
    } catch (e) {
      this.#needsFullSync = true // its state is unknown, so the next change resends everything
      this.#tables.clear()
      this.ctx.log.error('failed to update DNS records of containers', { error: String(e) })
    } finally {
      this.#running = null
    }
  }

  async #sync(): Promise<void> {
    const used = new Set([...this.#sandboxes.values()].flatMap((h) => h.box.memberships.map((m) => m.network)))
    const lines = this.#needsFullSync ? [this.#optionsLine(), 'forget-networks'] : []
    for (const id of used) {
      const sent = this.#tables.get(id)
      if (sent && !this.#changed.has(id)) continue
      const only = this.#changed.get(id) ?? null
      if (sent && only) {
        lines.push(...partialTableLines(id, this.tableOf(id, only), sent, only))
        continue
      }
      const { text, table } = tableLines(id, this.#prepared.get(id) ?? this.tableOf(id, null), sent ?? null)
      lines.push(...text)
      this.#tables.set(id, table)
    }
    this.#changed.clear()
    this.#prepared.clear()
    for (const id of [...this.#tables.keys()].filter((x) => !used.has(x))) {
      this.#tables.delete(id)
      lines.push(`drop-network\t${id}`)
    }
    for (const id of this.#orphans) lines.push(`drop-box\t${id}`)
    const gone = [...this.#orphans]
    const changed = [...this.#sandboxes].filter(([, h]) => h.sentLine !== h.line)
    if (
      changed.length === 0 &&
      gone.length === 0 &&
      (this.#sandboxes.size === 0 || lines.length === (this.#needsFullSync ? 2 : 0))
    )
      return
    for (let i = 0; i === 0 || i < changed.length; i += SANDBOXES_PER_MESSAGE)
      await this.#sendBatch(i === 0 ? lines : [], changed.slice(i, i + SANDBOXES_PER_MESSAGE))
    this.#needsFullSync = false
    for (const id of gone) this.#orphans.delete(id)
  }

  #optionsLine(): string {
    return ['options', TTL_SECONDS, FORWARDS_MAX, FORWARD_TIMEOUT_MS, 53, this.ctx.options.hostResolvConf].join('\t')
  }

  async #sendBatch(lines: readonly string[], boxes: readonly (readonly [string, SandboxEntry])[]): Promise<void> {
    const fds: number[] = []
    const text = [...lines]
    const sentLine: [SandboxEntry, string][] = []
    try {
      for (const [id, entry] of boxes) {
        const line = entry.line
        const sockets = await this.#open(id, entry, fds)
        if (sockets === null) continue
        const [first, ...rest] = line.split('\n')
        text.push(first!, ...sockets, ...rest)
        sentLine.push([entry, line])
      }
      const answer = await this.ctx.native.localRequest(this.#path, `${text.join('\n')}\n`, fds)
      if (answer !== 'ok\n') throw new Error(answer.trim())
      for (const [entry, line] of sentLine) entry.sentLine = line
    } finally {
      for (const fd of fds) closeSync(fd)
    }
  }

  /**
   * The line that hands over the sockets that the resolver lacks of the container; null if its namespace is gone, or if
   * a program in it has the port.
   */
  async #open(id: string, entry: SandboxEntry, fds: number[]): Promise<string[] | null> {
    const { netns, box, sentLine } = entry
    const at = { address: DNS_ADDRESS, port: DNS_PORT }
    const listeners = [
      { protocol: 'udp' as const, ...at },
      { protocol: 'tcp' as const, listen: true, reuseAddress: true, ...at },
    ]
    const homes = (box.servers === null || box.servers === 'host' ? [] : box.servers).filter((s) => s.home)
    // A network that is connected later can bring such a server. New sockets replace those that the resolver has.
    const clients = [...new Set(homes.map((s) => (isV6(s.address) ? '::' : '0.0.0.0')))]
    const wanted = [
      ...(sentLine === null ? listeners : []),
      ...clients.map((address) => ({ protocol: 'udp' as const, address, port: 0 })),
    ]
    if (wanted.length === 0) return []
    try {
      const opened = await this.ctx.native.netSockets(netns, wanted)
      const first = fds.length
      fds.push(...opened)
      const fdIndexOf = (address: string, protocol = 'udp'): string => {
        const i = wanted.findIndex((w) => w.address === address && w.protocol === protocol)
        return i < 0 ? '-' : String(first + i)
      }
      const indexes = [fdIndexOf(DNS_ADDRESS), fdIndexOf(DNS_ADDRESS, 'tcp'), fdIndexOf('0.0.0.0'), fdIndexOf('::')]
      return [['sockets', ...indexes].join('\t')]
    } catch (e) {
      this.ctx.log.error('failed to open DNS sockets of container', { sandbox: id, error: String(e) })
      return null
    }
  }

  /** Forgets what was sent to the resolver, since it has exited. */
  #reset(): void {
    for (const entry of this.#sandboxes.values()) entry.sentLine = null
    this.#tables.clear()
    this.#orphans.clear()
    this.#needsFullSync = true
  }

  async #launch(): Promise<void> {
    const { native, options } = this.ctx
    const listener = await native.localListen(this.#path)
    try {
      const { pid, stdinFd } = await native.netRelay(options.resolver, ['3', this.#path], [listener])
      closeSync(stdinFd) // it outlives the daemon
      void this.#supervise(pid)
    } finally {
      closeSync(listener)
    }
  }

  /** Restarts the resolver with new sockets when it exits, unless a change has done that already. */
  async #supervise(pid: number): Promise<void> {
    this.#pid = pid
    await this.ctx.native.pidfdWait(pid, 0)
    if (this.#isStopping) return
    this.ctx.log.warn('DNS resolver exited, restarting it', { pid })
    await this.ctx.clock.sleep(RESTART_DELAY_MS)
    await this.#running
    if (this.#isStopping || this.#pid !== pid) return
    this.#reset()
    await this.flush()
  }

  async #list(): Promise<{ readonly pid: number; readonly program: string; readonly boxes: string[] } | null> {
    let answer: string
    try {
      answer = await this.ctx.native.localRequest(this.#path, 'list\n', [])
    } catch (e) {
      if (hasErrno(e, 'ENOENT', 'ECONNREFUSED')) return null
      throw e
    }
    const [program = '', ...rest] = answer.split('\n')
    const [, pid = '', ...file] = program.split('\t')
    return { pid: Number(pid), program: file.join(' '), boxes: rest.flatMap((l) => l.split('\t')[1] ?? []) }
  }
}

/** Stops the resolver if it runs. Its sockets, and the namespaces they held, are gone when this resolves. */
export async function stopResolver({ native, options }: Pick<OverlayContext, 'native' | 'options'>): Promise<void> {
  try {
    const answer = await native.localRequest(resolverSocket(options.runDir), 'list\nend\n', [])
    await native.pidfdWait(Number(answer.split('\t')[1]), 0)
  } catch (e) {
    if (!hasErrno(e, 'ENOENT', 'ECONNREFUSED')) throw e
  }
}
