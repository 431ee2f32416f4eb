import { closeSync } from 'node:fs'
import { Socket } from 'node:net'
import { join } from 'node:path'
import { internal, ShoalError, unavailable } from '../../common/index.js'
import type { ContainerRuntime, ExitRecord, LaunchSpec, LiveContainer } from '../contract.js'
import { Freezer, thawAfterSnapshot } from '../freezer.js'
import { destroyCgroup } from './cgroup.js'
import { type NativeFailure, nativeError, ShimConnection } from './connection.js'
import {
  type ContainerRuntimeModules,
  type ContainerRuntimeOptions,
  CREATE_TIMEOUT_MS,
  DELETE_TIMEOUT_MS,
  MAX_STATUS_LINE_BYTES,
} from './options.js'
import { findByLastArgument, isAlive, sendSignal, startTicksOf } from './processes.js'
import { listRunDirs, RunDir } from './run-dir.js'
import { lostShimRecord, ShimContainer } from './shim-container.js'

export {
  type CgroupMount,
  cgroupBelow,
  cgroupMounts,
  controllerMount,
  destroyCgroup,
  isSlice,
  slicePath,
  systemdRoot,
} from './cgroup.js'
export type { ContainerRuntimeModules, ContainerRuntimeOptions, DataRootName, ProcessCalls } from './options.js'
export { type RunDirOwner, runDirOwners } from './run-dir.js'
export { stopShims } from './stop-shims.js'

/** Runs the containers of this daemon's exec root, each behind a shim that outlives the daemon. */
export function createContainerRuntime(
  options: ContainerRuntimeOptions,
  modules: ContainerRuntimeModules,
): ContainerRuntime {
  return new ShimRuntime(options, { ...modules, freezer: modules.freezer ?? new Freezer(modules.logger) })
}

class ShimRuntime implements ContainerRuntime {
  readonly #root: string
  readonly #live = new Map<string, ShimContainer>()

  constructor(
    private readonly options: ContainerRuntimeOptions,
    private readonly modules: Required<ContainerRuntimeModules>,
  ) {
    this.#root = join(options.execRoot, 'containers')
  }

  create(launch: LaunchSpec): Promise<LiveContainer> {
    return this.modules.freezer.request(launch.id, () => this.#create(launch))
  }

  async #create(launch: LaunchSpec): Promise<LiveContainer> {
    const dir = new RunDir(this.#root, launch.id)
    await dir.write(launch, this.options.dataRoot ?? null)
    let shim: { readonly pid: number; readonly ticks: number | null } | null = null
    try {
      const logFd = dir.openLog()
      let status: StatusPipe
      try {
        const spawned = this.modules.native.spawnShim({
          path: this.options.shimPath,
          args: ['--wait-start', dir.path],
          cwd: dir.path,
          logFd,
        })
        status = new StatusPipe(spawned.statusFd)
        shim = { pid: spawned.pid, ticks: await startTicksOf(spawned.pid) }
      } finally {
        closeSync(logFd)
      }
      const pid = await this.#waitUntilCreated(launch.id, status, dir)
      const connection = await ShimConnection.connect(dir.socket, this.modules.clock, launch.id)
      // These are answered in order, before `start` is, so there is no need to wait for them here.
      const handshake = Promise.all([connection.request('hello', { version: 1 }), connection.request('subscribe')])
      const live = new ShimContainer(
        this.modules,
        dir,
        {
          pid,
          shimPid: shim.pid,
          shimStartTicks: shim.ticks ?? 0,
          cgroup: launch.cgroup,
          startedAtMs: 0,
          isPaused: false,
        },
        connection,
        handshake,
      )
      this.#remember(live)
      return live
    } catch (caught) {
      if (shim?.ticks != null) await this.#killShim(shim.pid, shim.ticks)
      else if (shim) await this.modules.native.pidfdWait(shim.pid, 0).catch(() => {}) // reaps one that has ended
      await destroyCgroup(this.modules.clock, launch.cgroup, DELETE_TIMEOUT_MS)
      await dir.remove()
      throw caught
    }
  }

  async adopt(id: string): Promise<LiveContainer | ExitRecord | null> {
    const known = this.#live.get(id)
    if (known) return known
    const dir = new RunDir(this.#root, id)
    const exit = await dir.exit()
    if (exit) return exit
    const state = await dir.state()
    if (!state) return null
    await thawAfterSnapshot({ cgroup: state.cgroupPath, runDirectory: dir.path })
    if (await isAlive(state.shimPid, state.shimStartTicks)) {
      try {
        const connection = await ShimConnection.connect(dir.socket, this.modules.clock, id)
        const [hello] = await Promise.all([
          connection.request('hello', { version: 1 }),
          connection.request('subscribe'),
        ])
        const live = new ShimContainer(
          this.modules,
          dir,
          // Somebody may have frozen or thawed the container meanwhile, so the kernel's answer counts.
          { ...state, cgroup: state.cgroupPath, isPaused: hello['status'] === 'paused' },
          connection,
        )
        this.#remember(live)
        return live
      } catch (caught) {
        // The container was just ending. If it lives on and still refuses the connection, it cannot be used.
        if (!(caught instanceof ShoalError)) throw caught
        this.modules.logger.warn('shim is not responding; killing it', { containerId: id, error: caught.message })
        await this.#killShim(state.shimPid, state.shimStartTicks)
      }
    }
    const late = await dir.exit()
    if (late) return late
    return state.status === 'created' ? null : lostShimRecord(this.modules.clock.now())
  }

  async delete(id: string, recorded: Promise<unknown> = Promise.resolve()): Promise<void> {
    const dir = new RunDir(this.#root, id)
    const live = this.#live.get(id)
    const [state, shimJson] = live ? [null, null] : await Promise.all([dir.state(), dir.shimJson()])
    if (!live && !state && !shimJson && !(await dir.exists())) return
    if (live) {
      // After the container's exit, the shim ends by itself. This only hurries one that still has a process.
      const gone = live.shimGone
      await Promise.race([live.exited, live.requestDelete()])
      if (!(await this.#within(gone, DELETE_TIMEOUT_MS))) await this.#killShim(live.shimPid, live.shimStartTicks)
      // This reads exit.json, so it has to be done before the directory is removed.
      await live.exited
      this.#live.delete(id)
      this.modules.freezer.delete(id)
    } else if (state) {
      if (await isAlive(state.shimPid, state.shimStartTicks))
        await this.#requestDelete(dir, state.shimPid, state.shimStartTicks)
      if (await isAlive(state.pid, state.startTicks)) sendSignal(state.pid, 9)
    } else if (shimJson) {
      for (const pid of await findByLastArgument(dir.path)) {
        const ticks = await startTicksOf(pid)
        if (ticks !== null) await this.#killShim(pid, ticks)
      }
    }
    const cgroup = live?.cgroup ?? state?.cgroupPath ?? shimJson?.cgroup
    if (cgroup) await destroyCgroup(this.modules.clock, cgroup, DELETE_TIMEOUT_MS)
    await recorded
    await dir.remove()
  }

  list(): Promise<readonly string[]> {
    return listRunDirs(this.#root)
  }

  async isRunning(id: string): Promise<boolean> {
    return (await new RunDir(this.#root, id).runningPid()) !== null
  }

  #remember(live: ShimContainer): void {
    this.#live.set(live.id, live)
    this.modules.freezer.add(live.id, live)
  }

  async #requestDelete(dir: RunDir, shimPid: number, ticks: number): Promise<void> {
    try {
      const connection = await ShimConnection.connect(dir.socket, this.modules.clock, dir.id)
      try {
        await Promise.all([connection.request('hello', { version: 1 }), connection.request('delete', { force: true })])
      } finally {
        connection.close()
      }
    } catch (caught) {
      this.modules.logger.debug('shim delete request failed', {
        containerId: dir.id,
        error: String(caught),
      })
    }
    if (!(await this.#within(this.modules.native.pidfdWait(shimPid, ticks), DELETE_TIMEOUT_MS)))
      await this.#killShim(shimPid, ticks)
  }

  async #killShim(pid: number, ticks: number): Promise<void> {
    if (await isAlive(pid, ticks)) sendSignal(pid, 9)
    await this.modules.native.pidfdWait(pid, ticks).catch((caught: NodeJS.ErrnoException) => {
      if (caught.code !== 'ESRCH') throw caught // ESRCH: gone already
    })
  }

  /** False if `promise` takes longer. It then continues by itself. */
  async #within(promise: Promise<unknown>, ms: number): Promise<boolean> {
    const enough = new AbortController()
    const late = this.modules.clock.sleep(ms, enough.signal).then(
      () => false,
      () => true, // cancelled: nobody reads this
    )
    const done = promise.then(
      () => true,
      (caught) => {
        if ((caught as NodeJS.ErrnoException).code === 'ESRCH') return true
        throw caught
      },
    )
    try {
      return await Promise.race([done, late])
    } finally {
      enough.abort()
    }
  }

  async #waitUntilCreated(id: string, status: StatusPipe, dir: RunDir): Promise<number> {
    const timer = this.modules.clock.after(CREATE_TIMEOUT_MS, () =>
      status.fail(
        unavailable('shimTimeout', `create container ${id}: shim did not respond within ${CREATE_TIMEOUT_MS} ms`),
      ),
    )
    try {
      for await (const line of status) {
        if (line.error) throw nativeError(`create container ${id}`, line.error)
        if (line.stage === 'created') return Number(line.pid)
      }
    } finally {
      timer.cancel()
      status.close()
    }
    const shimLog = await dir.readLog()
    throw internal(
      'shimDied',
      `create container ${id}: shim exited without a response${shimLog ? `: ${shimLog}` : ''}`,
      {
        id,
      },
    )
  }
}

interface StatusLine {
  readonly stage?: string
  readonly pid?: number
  readonly error?: NativeFailure
}

/** The shim's status pipe: one JSON object a line. */
class StatusPipe implements AsyncIterable<StatusLine> {
  readonly #socket: Socket

  constructor(fd: number) {
    this.#socket = new Socket({ fd, readable: true, writable: false })
  }

  fail(error: Error): void {
    this.#socket.destroy(error)
  }

  close(): void {
    this.#socket.destroy()
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<StatusLine> {
    let text = ''
    for await (const chunk of this.#socket) {
      text += (chunk as Buffer).toString('utf8')
      if (text.length > MAX_STATUS_LINE_BYTES) throw internal('shimStatus', 'shim status line is too long')
      for (let end = text.indexOf('\n'); end >= 0; end = text.indexOf('\n')) {
        yield JSON.parse(text.slice(0, end)) as StatusLine
        text = text.slice(end + 1)
      }
    }
  }
}

export { removeEmptyCgroup } from './cgroup.js'
