import { mkdir, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { MaintenanceAction, type MaintenanceRequest, type Node, NodeMaintenance, NodeRole } from '#proto'
import { type Clock, Emitter, invalid, Mutex, replaceFile, ShoalError, type Timer } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { printable } from '../../common/printable.js'
import { isShoalVersion } from '../../common/shoal-version.js'
import { readIfPresent } from '../../common/state-files.js'
import type { Executor } from '../contract.js'
import type { HostSupport, MaintenanceHost } from './contract.js'
import type { PackageUploads } from './package-uploads.js'

/** How often the host is checked, in ms: during a request, and otherwise. */
const POLL_MS = { busy: 2000, idle: 60_000 } as const
/** How long a gateway fails its health check before the reboot, in ms, so that load balancers stop using it. */
const GATEWAY_DRAIN_MS = 15_000
/** How long a shutdown that systemd has accepted may leave this daemon running, in ms. */
const SHUTDOWN_TIMEOUT_MS = 10 * 60_000
/** How often and how long a refused reboot is retried, in ms. The leader waits for 15 minutes, including the boot. */
const REBOOT_RETRY = { intervalMs: 10_000, timeoutMs: 10 * 60_000 } as const
/** How long the copy of the swarm's state is kept, in ms. It has secrets that may be removed or rotated later. */
const BACKUP_AGE_MAX_MS = 14 * 24 * 3_600_000
const ERROR_LENGTH_MAX = 600
const RECORD_FILE = 'request.json'
const BACKUP_FILE = 'swarm.backup'

const INTERRUPTED =
  'the installation was interrupted, as by a power failure: run dpkg --configure -a there, and see journalctl -u shoal-upgrade'

/** The last request that this node has accepted. The next daemon continues it, whichever version that is. */
interface RequestRecord {
  readonly id: string
  readonly action: MaintenanceAction
  /** Null until it has ended; "" after a success. */
  readonly error: string | null
}

export interface MaintenanceAgentOptions {
  /** <data-root>/maintenance */
  readonly dir: string
  readonly version: string
}

export interface MaintenanceAgentModules {
  readonly clock: Clock
  readonly logger: Logger
  readonly host: MaintenanceHost
  readonly uploads: Pick<PackageUploads, 'pathOf' | 'removeExpired'>
  /** Whether the node has a session and, as a manager, has caught up with the log. */
  readonly isReady: () => boolean
  /** Whether it is a manager that waits for its unlock key. */
  readonly isLocked: () => boolean
  readonly isGateway: () => boolean
  /** The file of `shoal swarm backup`. */
  readonly swarmBackup: () => Promise<Iterable<Uint8Array>>
}

/** Carries out the leader's requests to download or install a version, or to reboot, and reports the results. */
export class MaintenanceAgent {
  #support: HostSupport | null = null
  #record: RequestRecord | null = null
  /** Null until a manager has sent it. */
  #node: Node | null = null
  #rebootRequiredMs = 0
  /** When the reboot was requested, and when to try it or when it has started, in ms of the monotonic clock. */
  #reboot: { readonly sinceMs: number; readonly atMs: number; readonly isStarted: boolean } | null = null
  #status: NodeMaintenance
  #timer: Timer | null = null
  #isStopped = false
  readonly #mutex = new Mutex()
  readonly #changed = new Emitter<void>()

  constructor(
    private readonly options: MaintenanceAgentOptions,
    private readonly modules: MaintenanceAgentModules,
  ) {
    const unknown = 'its daemon failed to query systemd'
    this.#status = NodeMaintenance.create({
      version: options.version,
      upgradeUnsupported: unknown,
      rebootUnsupported: unknown,
    })
  }

  async start(): Promise<void> {
    try {
      this.#record = JSON.parse((await readIfPresent(join(this.options.dir, RECORD_FILE))) ?? 'null')
    } catch (e) {
      this.modules.logger.warn('failed to read the last maintenance request', { error: String(e) })
    }
    await this.#poll()
  }

  /** A running installation continues. */
  async stop(): Promise<void> {
    this.#isStopped = true
    await this.idle()
    this.#timer?.cancel()
  }

  /** Resolves when no check of the host is in progress. */
  idle(): Promise<unknown> {
    return this.#mutex.idle()
  }

  /** Removes the copy of the swarm's state, since the node leaves the swarm. */
  async leave(): Promise<void> {
    this.#node = null
    await this.#mutex.run(() => this.#removeBackup())
  }

  get status(): NodeMaintenance {
    return this.#status
  }

  onChange(listener: () => void): () => void {
    return this.#changed.on(listener)
  }

  handleNodeUpdate(node: Node): void {
    const before = this.#node
    this.#node = node
    if (node.role !== before?.role || node.maintenanceRequest?.id !== before.maintenanceRequest?.id) void this.#poll()
  }

  /** Never rejects. */
  #poll(): Promise<void> {
    const { clock, logger } = this.modules
    return this.#mutex.run(async () => {
      this.#timer?.cancel()
      if (this.#isStopped) return
      try {
        await this.#reconcile()
      } catch (e) {
        logger.warn('failed to check the state of maintenance, retrying', { error: ShoalError.from(e).message })
      }
      this.#publish()
      const isBusy = this.#record?.error === null || this.#node?.maintenanceRequest
      this.#timer = clock.after(isBusy ? POLL_MS.busy : POLL_MS.idle, () => void this.#poll())
    })
  }

  async #reconcile(): Promise<void> {
    const { host } = this.modules
    this.#support ??= await host.detect()
    const requiredMs = this.#support.rebootUnsupported === '' ? await host.rebootRequiredMs() : 0
    this.#rebootRequiredMs = requiredMs && (this.#rebootRequiredMs || requiredMs)
    if (this.#node?.role === NodeRole.WORKER || (await this.#isBackupExpired())) await this.#removeBackup()
    if (this.#record?.error === null) await this.#followJob(this.#record)
    const request = this.#node?.maintenanceRequest ?? null
    if (request?.action !== MaintenanceAction.MAINTENANCE_REBOOT) this.#reboot = null
    if (!request) await this.modules.uploads.removeExpired()
    // A request waits for the job before it, which the leader may have abandoned.
    if (!request || request.id === this.#record?.id || this.#record?.error === null) return
    try {
      if (request.action === MaintenanceAction.MAINTENANCE_REBOOT) await this.#advanceReboot(request, this.#support)
      else await this.#startJob(request, this.#support)
    } catch (e) {
      await this.#end(request, ShoalError.from(e).message)
    }
  }

  async #startJob(request: MaintenanceRequest, { upgradeUnsupported }: HostSupport): Promise<void> {
    const { id, action, version, rollbackVersion, packageDigest } = request
    const isDownload = action === MaintenanceAction.MAINTENANCE_DOWNLOAD
    if (!isDownload && action !== MaintenanceAction.MAINTENANCE_INSTALL)
      throw invalid('badRequest', `Shoal ${this.options.version} does not know the maintenance action ${action}`)
    for (const text of rollbackVersion === '' ? [version] : [version, rollbackVersion])
      if (!isShoalVersion(text)) throw invalid('badVersion', `invalid version "${printable(text, 64)}"`)
    if (upgradeUnsupported !== '') throw invalid('unsupported', upgradeUnsupported)
    const source = packageDigest === '' ? {} : { upload: this.modules.uploads.pathOf(packageDigest) }
    // A rollback keeps the state from before the upgrade.
    const isRollback = version === rollbackVersion
    if (isDownload && !isRollback && this.#node?.role === NodeRole.MANAGER) {
      // A manager that has just started cannot read the state yet.
      if (!this.modules.isReady()) return
      await this.#write(BACKUP_FILE, Buffer.concat([...(await this.modules.swarmBackup())]))
    }
    // Recorded first: after a crash the job is reported as interrupted, and never runs twice.
    const record = { id, action, error: null }
    await this.#write(RECORD_FILE, JSON.stringify(record))
    this.#record = record
    this.modules.logger.info(isDownload ? 'downloading package' : 'installing package', { version, ...source })
    await this.modules.host.startJob({
      action: isDownload ? 'download' : 'install',
      version,
      rollbackVersion,
      ...source,
    })
  }

  async #followJob(record: RequestRecord): Promise<void> {
    const { host, isReady, isLocked } = this.modules
    const isInstall = record.action === MaintenanceAction.MAINTENANCE_INSTALL
    const job = await host.jobStatus()
    if (job.state === 'ended') await this.#end(record, job.error)
    else if (job.state === 'lost') await this.#end(record, isInstall ? INTERRUPTED : 'the download was interrupted')
    else if (isInstall && (isReady() || isLocked())) await host.signalReady(this.options.version)
  }

  /** The boot id in the request makes it idempotent, so a full disk does not prevent a reboot. */
  async #advanceReboot(request: MaintenanceRequest, { bootId, rebootUnsupported }: HostSupport): Promise<void> {
    const { clock, host, logger, isGateway, isReady } = this.modules
    if (rebootUnsupported !== '') throw invalid('unsupported', rebootUnsupported)
    if (request.bootId !== bootId) {
      if (isReady()) await this.#end(request, '')
      return
    }
    const nowMs = clock.monotonic()
    this.#reboot ??= { sinceMs: nowMs, atMs: nowMs + (isGateway() ? GATEWAY_DRAIN_MS : 0), isStarted: false }
    if (this.#reboot.isStarted && nowMs - this.#reboot.atMs > SHUTDOWN_TIMEOUT_MS)
      throw invalid(
        'noShutdown',
        'systemd has accepted the reboot, but has not stopped the daemon: see systemctl list-jobs',
      )
    if (this.#reboot.isStarted || nowMs < this.#reboot.atMs) return
    const { sinceMs } = this.#reboot
    this.#reboot = { sinceMs, atMs: nowMs, isStarted: true }
    logger.info('rebooting the host')
    await host.reboot().catch((e: unknown) => {
      // The shutdown may end systemctl before it has answered.
      if (this.#isStopped) return
      // Any error may be that of an inhibitor lock: some versions of systemd only say "Access denied".
      if (nowMs - sinceMs >= REBOOT_RETRY.timeoutMs) throw e
      logger.warn('failed to reboot the host, retrying', { error: ShoalError.from(e).message })
      this.#reboot = { sinceMs, atMs: nowMs + REBOOT_RETRY.intervalMs, isStarted: false }
    })
  }

  async #end({ id, action }: Pick<RequestRecord, 'id' | 'action'>, error: string): Promise<void> {
    const { logger } = this.modules
    this.#reboot = null
    this.#record = { id, action, error: printable(error, ERROR_LENGTH_MAX) }
    if (error !== '') logger.warn('maintenance request failed', { error })
    // The result is reported even if the disk is full.
    await this.#write(RECORD_FILE, JSON.stringify(this.#record)).catch((e: unknown) =>
      logger.warn('failed to record the result of a maintenance request', { error: String(e) }),
    )
  }

  async #write(file: string, content: string | Uint8Array): Promise<void> {
    await mkdir(this.options.dir, { recursive: true, mode: 0o700 })
    await replaceFile(join(this.options.dir, file), content)
  }

  async #isBackupExpired(): Promise<boolean> {
    const file = await stat(join(this.options.dir, BACKUP_FILE)).catch(() => null)
    return file !== null && this.modules.clock.now() - file.mtimeMs > BACKUP_AGE_MAX_MS
  }

  #removeBackup(): Promise<void> {
    return rm(join(this.options.dir, BACKUP_FILE), { force: true })
  }

  #publish(): void {
    const record = this.#record
    const status = NodeMaintenance.create({
      ...this.#status,
      ...this.#support,
      rebootRequiredMs: this.#rebootRequiredMs,
      result: record && record.error !== null ? { requestId: record.id, error: record.error } : null,
      // An abandoned download does not prevent the next operation, whose request waits for it.
      isBusy:
        (record?.error === null && record.action === MaintenanceAction.MAINTENANCE_INSTALL) || this.#reboot !== null,
    })
    if (isDeepStrictEqual(status, this.#status)) return
    this.#status = status
    this.#changed.emit()
  }
}

/** An executor that passes the leader's requests to the agent, and reports the agent's status. */
export const withMaintenance = (executor: Executor, agent: MaintenanceAgent): Executor => ({
  ...executor,
  describe: async () => ({ ...(await executor.describe()), maintenance: agent.status }),
  bootId: () => agent.status.bootId,
  configureNode(node, onDescriptionChange) {
    agent.handleNodeUpdate(node)
    return executor.configureNode(node, onDescriptionChange)
  },
  onDescriptionChange(listener) {
    const stops = [executor.onDescriptionChange?.(listener), agent.onChange(listener)]
    return () => {
      for (const stop of stops) stop?.()
    }
  },
})
