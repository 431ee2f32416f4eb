import { join, posix } from 'node:path'
import { Emitter, Mutex, notFound, type Timer } from '../../common/index.js'
import type { Sandbox } from '../../overlay/index.js'
import type { LiveContainer, RootfsPlan } from '../../runtime/index.js'
import type { ContainerState } from '../api-types.js'
import type { PendingAttachment } from '../attach/pending-attachment.js'
import type { ContainerView, MountPoint } from '../contract.js'
import type { ExecInstance } from './exec-instance.js'
import type { ContainerRecord, MountRecord } from './record.js'

/** How the container's process exited. */
export interface ExitStatus {
  readonly exitCode: number
  readonly error: string
}

/** One container: its durable record, and what lives only as long as this daemon. */
export class Container {
  /** Held while the state changes: start, the handling of an exit, pause, connect, rename, remove. */
  readonly lock = new Mutex()
  /** Held while the container starts and while the daemon writes to its rootfs; both at once would mount it twice. */
  readonly rootfsLock = new Mutex()
  live: LiveContainer | null = null
  /** True from the beginning of a start until it has failed, or `live` is set. */
  isLaunching = false
  /** During a start: the container in the runtime, once that exists. */
  created: LiveContainer | null = null
  sandbox: Sandbox | null = null
  health: { view(): ContainerState['health']; stop(): void; setPaused(paused: boolean): void } | null = null
  /** The wait before the next restart. */
  restartTimer: Timer | null = null
  restartDelayMs = 0
  /** Set by stop and kill: the next exit is expected. */
  isStopRequested = false
  #holds = 0
  readonly #starts = new Set<Promise<void>>()
  /** Emits the deferred `die` event; null if none is pending. */
  #pendingDieEvent: (() => void) | null = null
  /** The container was removed: its record is off the disk, and must not be written again. */
  isRemoved = false
  #stateBefore: ContainerState | null = null
  readonly execs = new Map<string, ExecInstance>()
  readonly pendingAttachments = new Set<PendingAttachment>()
  /** Emitted after each exit of the process, once it is recorded. */
  readonly ended = new Emitter<ExitStatus>()
  readonly removed = new Emitter<ExitStatus>()

  /** The log in the driver's own format, and the files that are mounted over those of the image. */
  readonly logPath: string
  readonly #hostnamePath: string
  readonly #hostsPath: string
  readonly #resolvConfPath: string

  constructor(
    readonly record: ContainerRecord,
    readonly rootfs: RootfsPlan,
    /** The directory with the container's log and files, below the data root. */
    readonly dir: string,
  ) {
    this.logPath = join(dir, `${record.id}-json.log`)
    this.#hostnamePath = join(dir, 'hostname')
    this.#hostsPath = join(dir, 'hosts')
    this.#resolvConfPath = join(dir, 'resolv.conf')
  }

  /**
   * Called when the process has exited. Until `ended` is emitted the previous state is reported, since the container's
   * ports and names are still in use.
   */
  beginExit(): void {
    this.#stateBefore = this.#state()
  }

  /** Called when everything that others could wait for has been released. */
  end(ending: ExitStatus): void {
    this.#stateBefore = null
    this.ended.emit(ending)
  }

  get isExiting(): boolean {
    return this.#stateBefore !== null
  }

  /** Calls `emit` after `delay`, or earlier if another event of the container is due (`flushDieEvent`). */
  deferDieEvent(emit: () => void, delay: (fn: () => void) => void): void {
    this.flushDieEvent()
    this.#pendingDieEvent = emit
    delay(() => {
      if (this.#pendingDieEvent === emit) this.flushDieEvent()
    })
  }

  flushDieEvent(): void {
    const emit = this.#pendingDieEvent
    this.#pendingDieEvent = null
    emit?.()
  }

  /**
   * Runs a user's operation under the lock. Rejects if the container was removed meanwhile, so that its record is not
   * written again.
   */
  locked<T>(critical: () => Promise<T>): Promise<T> {
    return this.lock.run(() => {
      if (this.isRemoved) throw notFound('noSuchContainer', `No such container: ${this.id}`, { reference: this.id })
      return critical()
    })
  }

  /** While `work` runs, an exit triggers neither auto-remove nor the restart policy, and other removals are refused. */
  async held<T>(work: () => Promise<T>): Promise<T> {
    this.#holds++
    try {
      return await work()
    } finally {
      this.#holds--
    }
  }

  /** Registers a start, so that `awaitStart` waits for it. */
  async starting(start: Promise<void>): Promise<void> {
    this.#starts.add(start)
    try {
      await start
    } finally {
      this.#starts.delete(start)
    }
  }

  /**
   * Waits until a start in progress has succeeded or failed, as dockerd does: clients can see output of the process
   * before `live` is set. The caller must not hold the lock.
   */
  async awaitStart(): Promise<void> {
    if (!this.live) await Promise.allSettled(this.#starts)
  }

  get isHeld(): boolean {
    return this.#holds > 0
  }

  get id(): string {
    return this.record.id
  }

  get name(): string {
    return this.record.name
  }

  get isRunning(): boolean {
    return this.record.status === 'running' || this.record.status === 'paused'
  }

  /** Whether it can write to its mounts, or is about to. */
  get isActive(): boolean {
    return this.isRunning || this.isLaunching
  }

  #state(): ContainerState {
    const { status, pid, exitCode, oomKilled, error, startedAtMs, finishedAtMs } = this.record
    const health = this.health?.view() ?? null
    const state = { status, pid, exitCode, oomKilled, error, startedAtMs, finishedAtMs, health }
    return this.record.isInterrupted ? { ...state, isInterrupted: true } : state
  }

  view(): ContainerView {
    const r = this.record
    const records = new Map((this.sandbox?.endpoints ?? []).map((e) => [e.networkId, e]))
    return {
      id: r.id,
      name: r.name,
      createdMs: r.createdMs,
      path: r.path,
      args: r.args,
      image: r.image,
      imageReference: r.imageReference,
      config: r.config,
      hostConfig: r.hostConfig,
      state: this.#stateBefore ?? this.#state(),
      restartCount: r.restartCount,
      mounts: r.mounts
        .filter((m) => !Object.keys(r.hostConfig.Tmpfs ?? {}).some((at) => posix.resolve('/', at) === m.destination))
        .map(mountPoint),
      networkMode: r.networkMode,
      endpoints: new Map(
        Object.entries(r.endpoints).map(([network, settings]) => [
          network,
          { settings, record: records.get(settings.NetworkID ?? '') ?? null },
        ]),
      ),
      ports: this.sandbox?.ports ?? [],
      sandboxKey: this.sandbox?.netnsPath ?? '',
      logPath: (r.hostConfig.LogConfig?.Type || 'json-file') === 'json-file' ? this.logPath : '',
      hostnamePath: this.#hostnamePath,
      hostsPath: this.#hostsPath,
      resolvConfPath: this.#resolvConfPath,
      execIds: [...this.execs.values()].filter((e) => e.isRunning).map((e) => e.id),
      lower: this.rootfs.lower,
      upper: this.rootfs.upper,
      work: this.rootfs.work,
      hasBeenStartedBefore: r.hasBeenStartedBefore,
      hasBeenManuallyStopped: r.hasBeenManuallyStopped,
      appArmorProfile: r.appArmorProfile ?? '',
      processLabel: r.labels?.process ?? '',
      mountLabel: r.labels?.mount ?? '',
    }
  }
}

const mountPoint = (m: MountRecord): MountPoint => ({
  type: m.type,
  name: m.name,
  source: m.source,
  destination: m.destination,
  driver: m.driver,
  mode: m.mode,
  rw: m.rw,
  propagation: m.propagation,
})
