import { type Clock, Emitter, ShoalError } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import type {
  AttachedStreams,
  AttachRequest,
  ExecHandle,
  ExecSpec,
  ExitRecord,
  Isolation,
  LiveContainer,
} from '../contract.js'
import type { Freezer } from '../freezer.js'
import { ShimConnection, type ShimEvent } from './connection.js'
import {
  type ProcessCalls,
  RECONNECT_ATTEMPTS,
  RECONNECT_DELAY_MS,
  REQUEST_TIMEOUT_MS,
  SLOW_REQUEST_TIMEOUT_MS,
} from './options.js'
import { isAlive, sendSignal, startTicksOf } from './processes.js'
import type { RunDir } from './run-dir.js'
import { attachStreams } from './streams.js'

/** What a container needs of the runtime. */
export interface LiveModules {
  readonly clock: Clock
  readonly logger: Logger
  readonly native: ProcessCalls
  readonly freezer: Freezer
}

interface Identity {
  readonly pid: number
  readonly shimPid: number
  readonly shimStartTicks: number
  readonly cgroup: string
  readonly startedAtMs: number
  readonly isPaused: boolean
}

/**
 * A running container, controlled through its shim. One connection serves requests and events, and each attached client
 * has its own. The exit is reported by an event or, if the connection breaks, by exit.json once the shim is gone: the
 * shim writes that file before it sends the event, so no exit is lost.
 */
export class ShimContainer implements LiveContainer {
  readonly id: string
  readonly pid: number
  readonly cgroup: string
  readonly exited: Promise<ExitRecord>
  /** Resolves when the shim's process is gone, and its cgroup with it. */
  readonly shimGone: Promise<void>
  #startedAtMs: number
  #isPaused: boolean
  readonly #exit = Promise.withResolvers<ExitRecord>()
  #hasExited = false
  #isolation: Isolation | null = null
  /** Pending while the container is frozen; execs wait for it. */
  #thawed: Promise<void> = Promise.resolve()
  #thaw: () => void = () => {}
  #isFrozen = false
  readonly #freezeChanged = new Emitter<boolean>()
  readonly #oom = new Emitter<void>()
  readonly #ended = new Emitter<void>()
  readonly #execExits = new Map<string, (exitCode: number) => void>()

  constructor(
    private readonly modules: LiveModules,
    private readonly dir: RunDir,
    private readonly identity: Identity,
    private connection: ShimConnection,
    /** Resolves when the events are subscribed to. The start waits for it. */
    private readonly handshake: Promise<unknown> = Promise.resolve(),
  ) {
    handshake.catch(() => {}) // the start, or the end of the connection, reports it
    this.id = dir.id
    this.pid = identity.pid
    this.cgroup = identity.cgroup
    this.#startedAtMs = identity.startedAtMs
    this.#isPaused = identity.isPaused
    if (this.#isPaused) this.#holdExecs()
    this.exited = this.#exit.promise
    this.shimGone = this.#waitForShim()
    this.#listen(connection)
  }

  get startedAtMs(): number {
    return this.#startedAtMs
  }

  get isPaused(): boolean {
    return this.#isPaused
  }

  get runDirectory(): string {
    return this.dir.path
  }

  get shimStartTicks(): number {
    return this.identity.shimStartTicks
  }

  get shimPid(): number {
    return this.identity.shimPid
  }

  async isolation(): Promise<Isolation | null> {
    this.#isolation ??= await this.dir.isolation()
    return this.#isolation
  }

  async start(): Promise<void> {
    const [response] = await Promise.all([
      this.#betweenSnapshots(() => this.connection.request('start', {}, SLOW_REQUEST_TIMEOUT_MS)),
      this.handshake,
    ])
    // The shim's own time is used, since a daemon that adopts the container will read that one too.
    this.#startedAtMs =
      Number(response.startedAtMs ?? 0) || (await this.dir.state())?.startedAtMs || this.modules.clock.now()
  }

  async attach(request: AttachRequest): Promise<AttachedStreams> {
    return attachStreams(await this.#openConnection(), request, { onEnded: (listener) => this.#ended.on(listener) })
  }

  async exec(spec: ExecSpec): Promise<ExecHandle> {
    const exited = new Promise<number>((resolve) => this.#execExits.set(spec.id, resolve))
    // The connection is opened while the shim makes the process, since whoever runs one usually wants its output.
    let spare: Promise<ShimConnection> | null = this.#openConnection()
    spare.catch(() => {}) // the attach that needs it reports it
    const dropSpare = (): void => {
      void spare?.then(
        (connection) => connection.close(),
        () => {},
      )
      spare = null
    }
    let pid: number
    try {
      await this.#thawed
      const response = await this.#betweenSnapshots(() =>
        this.connection.request(
          'exec',
          { exec: spec.id, process: spec.process, tty: spec.tty, stdin: spec.stdin },
          SLOW_REQUEST_TIMEOUT_MS,
        ),
      )
      pid = Number(response.pid)
    } catch (caught) {
      this.#execExits.delete(spec.id)
      dropSpare()
      throw caught
    }
    if (this.#hasExited) this.#endExecs()
    return {
      pid,
      exited,
      attach: async (request) => {
        const opening = spare ?? this.#openConnection()
        spare = null
        return attachStreams(await opening, request, {
          exec: spec.id,
          onEnded: (listener) => {
            void exited.then(listener)
            return () => {}
          },
        })
      },
      start: async () => {
        dropSpare()
        try {
          await this.#thawed
          await this.#betweenSnapshots(() =>
            this.connection.request('execStart', { exec: spec.id }, SLOW_REQUEST_TIMEOUT_MS),
          )
        } catch (caught) {
          this.#execExits.delete(spec.id)
          throw caught
        }
      },
      resize: async (width, height) => {
        await this.connection.request('resize', { exec: spec.id, width, height })
      },
      signal: async (signal) => {
        await this.connection.request('signal', { exec: spec.id, signal })
      },
    }
  }

  async resize(width: number, height: number): Promise<void> {
    await this.connection.request('resize', { width, height })
  }

  async signal(signal: number, options: { readonly all?: boolean } = {}): Promise<void> {
    await this.connection.request('signal', { signal, all: options.all ?? false })
  }

  async pause(): Promise<void> {
    this.#holdExecs()
    try {
      await this.#betweenSnapshots(async () => {
        await this.connection.request('pause')
        this.#isPaused = true
      })
    } catch (caught) {
      this.#thaw()
      throw caught
    }
  }

  async connectLog(fifo: string): Promise<void> {
    await this.connection.request('connectLog', { fifo })
  }

  async resume(): Promise<void> {
    await this.#betweenSnapshots(async () => {
      await this.connection.request('resume')
      this.#isPaused = false
    })
    this.#thaw()
  }

  #betweenSnapshots<T>(send: () => Promise<T>): Promise<T> {
    return this.modules.freezer.request(this.id, send)
  }

  /** A process that is started in a frozen group cannot answer the shim, which would wait for it for ever. */
  #holdExecs(): void {
    this.#thawed = new Promise((resolve) => {
      this.#thaw = resolve
    })
  }

  async update(resources: Record<string, unknown>): Promise<void> {
    await this.connection.request('update', { resources }, SLOW_REQUEST_TIMEOUT_MS)
  }

  setFrozen(isFrozen: boolean): void {
    this.#isFrozen = isFrozen
    this.#freezeChanged.emit(isFrozen)
  }

  onFreeze(listener: (isFrozen: boolean) => void): () => void {
    if (this.#isFrozen) listener(true)
    return this.#freezeChanged.on(listener)
  }

  onOom(listener: () => void): () => void {
    return this.#oom.on(listener)
  }

  /** Asks the shim to kill everything and exit. Resolves when it has accepted that, or is gone. */
  async requestDelete(): Promise<void> {
    try {
      await this.connection.request('delete', { force: true }, REQUEST_TIMEOUT_MS)
    } catch (caught) {
      if (!(caught instanceof ShoalError) || caught.kind !== 'unavailable') throw caught
    }
  }

  async #openConnection(): Promise<ShimConnection> {
    const connection = await ShimConnection.connect(this.dir.socket, this.modules.clock, this.id)
    // This is not awaited: answers come in order, so the next request need not wait for this one.
    connection.request('hello', { version: 1 }).catch(() => {})
    return connection
  }

  #listen(connection: ShimConnection): void {
    connection.events.on((event) => this.#onEvent(event))
    void connection.closed.then(() => this.#onDisconnect())
  }

  #onEvent(event: ShimEvent): void {
    if (event.event === 'exit')
      this.#end({
        exitCode: Number(event.exitCode),
        signal: Number(event.signal ?? 0),
        oomKilled: event.oomKilled === true,
        ...(event.oomBelowLimit === true && { oomBelowLimit: true }),
        error: typeof event.error === 'string' ? event.error : '',
        finishedAtMs: Number(event.finishedAtMs ?? this.modules.clock.now()),
      })
    else if (event.event === 'execExit') {
      const exec = String(event.exec)
      this.#execExits.get(exec)?.(Number(event.exitCode))
      this.#execExits.delete(exec)
    } else if (event.event === 'oom') this.#oom.emit()
  }

  async #onDisconnect(): Promise<void> {
    if (this.#hasExited) return
    const { clock, logger } = this.modules
    for (let attempt = 0; attempt < RECONNECT_ATTEMPTS; attempt++) {
      if (!(await isAlive(this.identity.shimPid, this.identity.shimStartTicks))) break
      const exit = await this.dir.exit()
      if (exit) return this.#end(exit)
      try {
        const connection = await this.#openConnection()
        await connection.request('subscribe')
        if (this.#hasExited) return connection.close()
        this.connection = connection
        this.#listen(connection)
        return
      } catch (caught) {
        logger.debug('reconnecting to a shim failed', { containerId: this.id, error: String(caught) })
        await clock.sleep(RECONNECT_DELAY_MS)
      }
    }
    // The shim is alive but unreachable. Wait for its process to exit.
    await this.shimGone
    this.#end((await this.dir.exit()) ?? (await this.#orphanRecord()))
  }

  /** Somebody has killed the shim. The container must not continue without its parent. */
  async #orphanRecord(): Promise<ExitRecord> {
    const state = await this.dir.state()
    if (state && state.pid > 0 && (await isAlive(state.pid, state.startTicks))) {
      sendSignal(state.pid, 9)
      await this.modules.native.pidfdWait(state.pid, state.startTicks)
    }
    return lostShimRecord(this.modules.clock.now())
  }

  async #waitForShim(): Promise<void> {
    const { shimPid, shimStartTicks } = this.identity
    const ticks = shimStartTicks || (await startTicksOf(shimPid))
    if (ticks === null) return
    try {
      await this.modules.native.pidfdWait(shimPid, ticks, true)
    } catch (caught) {
      if ((caught as NodeJS.ErrnoException).code !== 'ESRCH')
        this.modules.logger.warn('waiting for a shim failed', { containerId: this.id, error: String(caught) })
    }
  }

  #end(record: ExitRecord): void {
    if (this.#hasExited) return
    this.#hasExited = true
    this.#thaw()
    this.#endExecs()
    this.#ended.emit()
    this.#exit.resolve(record)
    this.connection.close()
  }

  /** Processes of execs die with the container's first process. */
  #endExecs(): void {
    for (const resolve of this.#execExits.values()) resolve(137)
    this.#execExits.clear()
  }
}

/**
 * The record for a shim that died without one, because it was killed or the host went down. The container then
 * counts as killed by signal 9.
 */
export const lostShimRecord = (finishedAtMs: number): ExitRecord => ({
  exitCode: 137,
  signal: 9,
  oomKilled: false,
  error: 'the shim exited without leaving an exit record',
  finishedAtMs,
})
