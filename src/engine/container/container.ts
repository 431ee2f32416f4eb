import { join, posix } from 'node:path'
import type { Sandbox } from '../../overlay/index.js'
import type { LiveContainer, RootfsPlan } from '../../runtime/index.js'
import type { ContainerState } from '../api-types.js'
import type { PendingAttachment } from '../attach/pending-attachment.js'
import type { ContainerView, MountPoint } from '../contract.js'
import type { ExecInstance } from './exec-instance.js'
import { Lifecycle, type LifecycleHost } from './lifecycle.js'
import type { ContainerRecord, MountRecord } from './record.js'
import { isRunning } from './state-machine.js'

/** One container: its durable record, and what lives only as long as this daemon. */
export class Container {
  readonly lifecycle: Lifecycle
  /** Held by a start that may write to its volumes. `created`: the container in the runtime, once that exists. */
  volumeClaim: { readonly created?: LiveContainer } | null = null
  sandbox: Sandbox | null = null
  health: {
    view(): ContainerState['health']
    stop(): void
    markUnhealthy(): void
    probeEarly(): Promise<void>
    setPaused(paused: boolean): void
  } | null = null
  /** Emits the deferred `die` event; null if none is pending. */
  #pendingDieEvent: (() => void) | null = null
  readonly execs = new Map<string, ExecInstance>()
  readonly pendingAttachments = new Set<PendingAttachment>()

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
    host: (container: Container) => LifecycleHost,
  ) {
    this.lifecycle = new Lifecycle(record, host(this))
    this.logPath = join(dir, `${record.id}-json.log`)
    this.#hostnamePath = join(dir, 'hostname')
    this.#hostsPath = join(dir, 'hosts')
    this.#resolvConfPath = join(dir, 'resolv.conf')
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

  cancelAttachments(): void {
    for (const pending of this.pendingAttachments) pending.cancel()
    this.pendingAttachments.clear()
  }

  get live(): LiveContainer | null {
    return this.lifecycle.live
  }

  get id(): string {
    return this.record.id
  }

  get name(): string {
    return this.record.name
  }

  get isRunning(): boolean {
    return isRunning(this.record)
  }

  /** Whether it can write to its mounts, or is about to. */
  get isActive(): boolean {
    return this.isRunning || this.volumeClaim !== null
  }

  #state(): ContainerState {
    const shown = this.lifecycle.state.exiting ?? this.record
    const { status, pid, exitCode, oomKilled, error, startedAtMs, finishedAtMs } = shown
    const health = this.health?.view() ?? null
    const oom = { oomKilled, ...(shown.oomBelowLimit && { oomBelowLimit: true }) }
    const state = { status, pid, exitCode, ...oom, error, startedAtMs, finishedAtMs, health }
    return shown.isInterrupted ? { ...state, isInterrupted: true } : state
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
      state: this.#state(),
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
