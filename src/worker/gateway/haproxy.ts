import { type BarrierTarget, GatewayAssignment, type ServedDomain, type TaskResponses } from '#proto'
import type { RoutePaths } from '../../common/api/rehearsal.js'
import { type Clock, Mutex, ShoalError, unavailable } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { printable } from '../../common/printable.js'
import type { GatewayHealth, GatewayProxy, ProxyStatus, RouteStats } from './contract.js'
import { sendCheck } from './haproxy-check.js'
import { closeCommand, healthCommand, runtimeCommands } from './haproxy-commands.js'
import { ADMIN_SOCKET, certificateFile, MASTER_SOCKET, renderFiles } from './haproxy-config.js'
import { parseHeldRequests, SHOW_HOLDS } from './haproxy-hold.js'
import { parsePaths, SHOW_API_PATHS, SHOW_PATHS } from './haproxy-paths.js'
import { checkConfig, findProgram, type Program } from './haproxy-program.js'
import { parseClientResponses, parseResponses, SHOW_RESPONSES } from './haproxy-responses.js'
import { parseStats, sendCommand } from './haproxy-socket.js'
import { closeStreamServer, findStreamServers } from './haproxy-streams.js'
import { withHolds } from './holds.js'
import { LOAD_POLL_MS, LOAD_TIMEOUT_MS } from './options.js'
import { hasIpv6, type ProxyContainer } from './proxy-container.js'
import type { ProxyFiles } from './proxy-files.js'
import {
  backendsWithOldRules,
  closureIdsOf,
  type DesiredState,
  initialState,
  needsReload,
  nextState,
  type ProxyState,
} from './proxy-state.js'
import { RejectedCertificates } from './rejected-certificates.js'
import { ResponseMeter, tasksByServer } from './response-meter.js'
import { routeStats } from './route-stats.js'

const RECORD_VERSION = 1
/** The version of a record with access rules. An older daemon must not read it: it would serve the routes without them. */
const RESTRICTED_RECORD_VERSION = 2

/** What HAProxy serves. The next daemon reads it, to continue without a reload and without managers. */
export interface ProxyRecord {
  readonly version: number
  /** A GatewayAssignment in base64. */
  readonly assignment: string
  readonly domainsVersion: number
  readonly program: Program
  readonly state: ProxyState
}

export interface HaproxyModules {
  readonly clock: Clock
  readonly logger: Logger
  readonly files: ProxyFiles<ProxyRecord>
  readonly container: Pick<ProxyContainer, 'isRunning' | 'start' | 'stop' | 'remove' | 'waitForExit' | 'lastErrors'>
  /** The directories that HAProxy is searched in. */
  readonly searchPath: readonly string[]
  /** The node's memory, which limits that of held requests. */
  readonly memoryBytes: number
}

const assignmentOf = (record: ProxyRecord): GatewayAssignment =>
  GatewayAssignment.decode(Buffer.from(record.assignment, 'base64'))

/**
 * Runs HAProxy. Routes, servers and certificates change through its runtime API, so that open connections never see an
 * old configuration. The files always describe the same state: whatever goes wrong, a reload corrects it.
 */
export class Haproxy implements GatewayProxy {
  #record: ProxyRecord | null = null
  /** Whether the process may differ from the record. */
  #needsReload = false
  /** Whether it may run the configuration of another version of Shoal. */
  #isOutdated = false
  /** What the process was last told; null if that is unknown. A new process starts with `ok`. */
  #health: GatewayHealth | null = null
  #loaded: Promise<void> | null = null
  readonly #rejected: RejectedCertificates
  readonly #responses = new ResponseMeter()
  readonly #reading = new Mutex()

  constructor(private readonly modules: HaproxyModules) {
    this.#rejected = new RejectedCertificates(modules)
  }

  async apply(given: DesiredState | null, signal: AbortSignal): Promise<ProxyStatus | null> {
    const { container, files, searchPath } = this.modules
    this.#loaded ??= this.#loadRecord()
    await this.#loaded
    const record = this.#record
    if (!given) return record && this.#keepRunning(record, signal)
    const desired = this.#rejected.substitute(given)
    const old = record && assignmentOf(record)
    // A running HAProxy does not need its program: the package may be in the middle of an upgrade.
    const program = await findProgram(searchPath, record?.program).catch((caught: unknown) => {
      if (record && container.isRunning) return record.program
      throw caught
    })
    const { address, network } = desired.assignment
    if (old?.address !== address || old.network?.id !== network?.id || record?.program.path !== program.path)
      await container.stop()
    await files.create()
    await files.begin()
    const isCurrent = record && container.isRunning && !this.#needsReload && record.program.stamp === program.stamp
    this.#needsReload = true
    let state = isCurrent ? await this.#update(record.state, desired) : null
    if (record && !state && container.isRunning) await this.#closeOldRules(record.state, desired)
    if (!state || (record && needsReload(record.state, state))) {
      if (isCurrent) await this.#readResponses(state ?? record.state)
      state = await this.#load(given, program, signal)
    }
    await files.retainCertificates(state.hosts.flatMap((h) => (h.certificate ? h.name : [])))
    this.#record = {
      version: state.backends.some((b) => b.allow || b.usersId) ? RESTRICTED_RECORD_VERSION : RECORD_VERSION,
      assignment: Buffer.from(GatewayAssignment.encode(desired.assignment)).toString('base64'),
      domainsVersion: desired.domains.reduce((max, d) => Math.max(max, d.version), 0),
      program,
      state,
    }
    await files.commit(this.#record)
    this.#needsReload = this.#isOutdated = false
    return this.#status(this.#record)
  }

  async remove(): Promise<void> {
    await this.#loaded
    await this.modules.container.remove()
    await this.modules.files.remove()
    this.#record = this.#health = null
    this.#rejected.clear()
  }

  get isRunning(): boolean {
    return this.modules.container.isRunning
  }

  get barrierTargets(): readonly BarrierTarget[] {
    return this.#record ? assignmentOf(this.#record).barriers : []
  }

  get isOutdated(): boolean {
    return this.#isOutdated
  }

  waitForExit(signal: AbortSignal): Promise<void> {
    return this.modules.container.waitForExit(signal)
  }

  async stats(): Promise<RouteStats[]> {
    const state = this.#record?.state
    if (!state || !this.isRunning) return []
    const stats = parseStats(await this.#send(ADMIN_SOCKET, { line: 'show stat -1 6 -1' }))
    const hasHolds = this.#record?.program.hasLua && state.backends.some((b) => b.heldUntilMs)
    const held = hasHolds ? parseHeldRequests(await this.#send(ADMIN_SOCKET, { line: SHOW_HOLDS })) : null
    const responses = parseClientResponses(await this.#send(ADMIN_SOCKET, { line: SHOW_RESPONSES }))
    const counters = { stats, responses, held, nowMs: this.modules.clock.now() }
    return state.backends.flatMap((backend) => routeStats(backend, counters) ?? [])
  }

  async visitedPaths(): Promise<RoutePaths[]> {
    const state = this.#record?.state
    if (!state || !this.isRunning) return []
    const pages = await this.#send(ADMIN_SOCKET, { line: SHOW_PATHS })
    const api = await this.#send(ADMIN_SOCKET, { line: SHOW_API_PATHS })
    return parsePaths({ pages, api }, state.backends)
  }

  findStreamServers(addresses: ReadonlySet<string>): Promise<string[]> {
    return findStreamServers((line) => this.#send(MASTER_SOCKET, { line }), addresses)
  }

  closeStreamServer(id: string): Promise<void> {
    return closeStreamServer((line) => this.#send(MASTER_SOCKET, { line }), id)
  }

  async countResponses(): Promise<void> {
    if (this.#record && !this.#needsReload) await this.#readResponses(this.#record.state)
  }

  takeResponses(): TaskResponses[] {
    return this.#responses.take(this.modules.clock.monotonic())
  }

  /** Reads the counters of the process, which has this state. Never rejects. */
  #readResponses(state: ProxyState): Promise<void> {
    return this.#reading.run(async () => {
      if (!this.isRunning || state.backends.length === 0) return
      try {
        const table = await this.#send(ADMIN_SOCKET, { line: SHOW_RESPONSES })
        const stats = parseStats(await this.#send(ADMIN_SOCKET, { line: 'show stat -1 4 -1' }))
        // The process of an older daemon has no such table.
        if (table.startsWith('# table'))
          this.#responses.add(parseResponses(table, stats), state, this.modules.clock.monotonic())
      } catch (caught) {
        this.modules.logger.debug('failed to read the counters of responses', { error: String(caught) })
      }
    })
  }

  async setHealth(health: GatewayHealth): Promise<void> {
    if (!this.isRunning || (health === 'ok' && this.#health === 'ok')) return
    this.#health = health
    await this.#send(ADMIN_SOCKET, healthCommand(health)).catch(() => {
      this.#health = null
    })
  }

  async check(route: Pick<RouteStats, 'domain' | 'path'>, signal: AbortSignal, given?: string): Promise<number | null> {
    const state = this.#record?.state
    const backend = state?.backends.find((b) => b.domain === route.domain && b.path === route.path)
    if (!backend) return null
    const isHttps = state?.hosts.find((host) => host.name === route.domain)?.mode !== 'http'
    const path = given ?? backend.checkPath ?? `${backend.path}/`
    return sendCheck({ dir: this.modules.files.socketsDir, backend, path, isHttps }, signal)
  }

  async #loadRecord(): Promise<void> {
    const { files, logger } = this.modules
    try {
      const found = await files.load()
      if (!found || ![RECORD_VERSION, RESTRICTED_RECORD_VERSION].includes(found.saved.version)) return
      // Another version of Shoal may have written another configuration.
      this.#isOutdated = !(await files.matches(render(found.saved.state, this.modules)))
      this.#needsReload = found.isPending || this.#isOutdated
      this.#record = found.saved
    } catch (caught) {
      logger.warn("failed to read the gateway's state", { error: String(caught) })
    }
  }

  /** Starts HAProxy with its last configuration if it has exited while there is no news from the managers. */
  async #keepRunning(record: ProxyRecord, signal: AbortSignal): Promise<ProxyStatus> {
    if (!this.isRunning) {
      await this.modules.files.write(render(record.state, this.modules))
      await this.#start(assignmentOf(record), record.program, signal)
    }
    return this.#status(record)
  }

  /** Changes the running process. Null if that takes a reload. */
  async #update(current: ProxyState, desired: DesiredState): Promise<ProxyState | null> {
    const advanced = nextState(current, desired)
    if (!advanced) return null
    const next = this.#withHolds(advanced)
    // A slot keeps its counters when it loses its task.
    const nextTasks = tasksByServer(next)
    if ([...tasksByServer(current)].some(([server, taskId]) => nextTasks.get(server) !== taskId))
      await this.#readResponses(current)
    const pems = new Map(desired.domains.map((d) => [d.name, d.pem]))
    try {
      for (const command of runtimeCommands(current, next, (name) => pems.get(name)!)) {
        const response = await this.#send(ADMIN_SOCKET, command)
        // The fifth word may be a password's hash.
        if (!command.success.test(response))
          throw new Error(`${command.line.split(' ', 4).join(' ')}: ${printable(response.trim(), 300)}`)
      }
    } catch (caught) {
      this.modules.logger.info('failed to update HAProxy at runtime, reloading it', {
        error: (caught as Error).message,
      })
      return null
    }
    await this.#writeFiles(next, desired.domains)
    return next
  }

  /**
   * Closes the routes whose access rules are outdated. It runs before a reload, which may fail, and after which the old
   * process still answers on its open connections.
   */
  async #closeOldRules(current: ProxyState, desired: DesiredState): Promise<void> {
    for (const backend of backendsWithOldRules(current, desired))
      await this.#send(ADMIN_SOCKET, closeCommand(backend)).catch((caught: unknown) =>
        this.modules.logger.warn('failed to close a route', { domain: backend.domain, error: String(caught) }),
      )
  }

  /** Starts or reloads HAProxy with new files, once it has accepted them. */
  async #load(given: DesiredState, program: Program, signal: AbortSignal): Promise<ProxyState> {
    const previous = await this.#rejected.savePrevious(this.#record?.state.hosts ?? [], given.domains)
    for (;;) {
      signal.throwIfAborted()
      const desired = this.#rejected.substitute(given)
      const state = this.#withHolds(initialState(desired))
      await this.#writeFiles(state, desired.domains)
      const alerts = await checkConfig(program, this.modules.files.configDir)
      if (alerts.length === 0) {
        await (this.isRunning ? this.#reload(signal) : this.#start(desired.assignment, program, signal))
        return state
      }
      if (!this.#rejected.reject(given.domains, alerts, previous))
        throw unavailable('proxyConfig', `HAProxy refuses its configuration: ${printable(alerts[0]!, 400)}`)
    }
  }

  #withHolds(state: ProxyState): ProxyState {
    return withHolds(state, this.#record?.state ?? null, this.modules.clock.now())
  }

  async #writeFiles(state: ProxyState, domains: readonly ServedDomain[]): Promise<void> {
    const certificates = domains.filter((d) => d.pem).map((d) => [certificateFile(d.name), d.pem] as const)
    await this.modules.files.write([...certificates, ...render(state, this.modules)])
  }

  async #start(assignment: GatewayAssignment, program: Program, signal: AbortSignal): Promise<void> {
    const { container, files, logger } = this.modules
    const { configDir, socketsDir } = files
    try {
      await container.start({ program: program.path, configDir, socketsDir, assignment })
    } catch (caught) {
      // The engine's message suggests another port, which the gateway cannot use.
      const inUse = /tcp (\d+) is in use on this host( by [^,]+)?/.exec(ShoalError.from(caught).message)
      if (!inUse) throw caught
      throw unavailable(
        'portInUse',
        `port ${inUse[1]} is in use${inUse[2] ?? ''}: stop that, or move it to another port`,
      )
    }
    await this.#waitForWorker(null, signal)
    logger.info('gateway started', { haproxy: program.version })
  }

  /** Reloads HAProxy. The old worker keeps its open connections, and the listening sockets are passed on. */
  async #reload(signal: AbortSignal): Promise<void> {
    // After it has started a worker, the master executes itself again, and drops the commands that it got meanwhile.
    await this.#waitUntil(() => this.#doesMasterAnswer(), signal)
    const before = await this.#workerPid()
    // HAProxy 2.6 resets the connection instead of answering.
    await this.#send(MASTER_SOCKET, { line: 'reload' }).catch(() => {})
    await this.#waitForWorker(before, signal)
    this.modules.logger.info('gateway reloaded')
  }

  async #waitForWorker(oldPid: string | null, signal: AbortSignal): Promise<void> {
    await this.#waitUntil(async () => ![null, oldPid].includes(await this.#workerPid()), signal)
    await this.#reading.idle()
    this.#responses.reset()
    if (this.#health) await this.setHealth(this.#health)
  }

  async #waitUntil(isReady: () => Promise<boolean>, signal: AbortSignal): Promise<void> {
    const { clock, container } = this.modules
    const deadlineMs = clock.monotonic() + LOAD_TIMEOUT_MS
    while (!(await isReady())) {
      if (!this.isRunning || clock.monotonic() > deadlineMs)
        throw unavailable('proxyFailed', `HAProxy did not load its configuration: ${await container.lastErrors()}`)
      await clock.sleep(LOAD_POLL_MS, signal)
    }
  }

  async #doesMasterAnswer(): Promise<boolean> {
    return (await this.#send(MASTER_SOCKET, { line: 'show proc' }).catch(() => '')).includes('master')
  }

  /** Returns the worker's process id, or null while no worker answers. */
  async #workerPid(): Promise<string | null> {
    const info = await this.#send(ADMIN_SOCKET, { line: 'show info' }).catch(() => '')
    return /^Pid: (\d+)$/m.exec(info)?.[1] ?? null
  }

  #send(socket: string, command: Parameters<typeof sendCommand>[1]): Promise<string> {
    return sendCommand({ dir: this.modules.files.socketsDir, socket }, command)
  }

  #status(record: ProxyRecord): ProxyStatus {
    const closureIds = closureIdsOf(record.state)
    return {
      revision: assignmentOf(record).revision,
      domainsVersion: record.domainsVersion,
      proxyVersion: record.program.version,
      rejected: this.#rejected.reasons,
      ...(record.program.hasLua === false && { lacksLua: true }),
      ...(closureIds.length > 0 && { closureIds }),
    }
  }
}

const render = (state: ProxyState, { memoryBytes }: HaproxyModules): Map<string, string> =>
  renderFiles(state, { ipv6: hasIpv6(), memoryBytes })
