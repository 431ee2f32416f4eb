import { conflict, notFound, ShoalError } from '../../common/index.js'
import type { AttachedStreams, ExecHandle } from '../../runtime/index.js'
import { createAttachment } from '../attach/attachment.js'
import { parseDetachKeys } from '../attach/detach-keys.js'
import type { Container } from '../container/container.js'
import { containerEvent } from '../container/container-events.js'
import { ExecInstance } from '../container/exec-instance.js'
import { notRunning } from '../container/state-machine.js'
import type { EngineContext } from '../context.js'
import type { Attachment, ExecAttach, ExecConfig } from '../contract.js'
import { SIGKILL } from '../process/signals.js'
import { execError } from '../process/start-error.js'
import { execProcess } from './exec-process.js'

/** Number of finished execs whose exit code can still be inspected. Docker discards them after some minutes. */
const MAX_FINISHED_EXECS = 512

/** All execs of the engine. */
export class Execs {
  readonly #byId = new Map<string, ExecInstance>()
  readonly #ended: string[] = []
  /** Containers whose removal also removes their execs. */
  readonly #watched = new WeakSet<Container>()

  constructor(private readonly ctx: EngineContext) {}

  /** @throws notFound `noSuchExec` */
  find(id: string): ExecInstance {
    const exec = this.#byId.get(id)
    if (!exec || exec.isLost) throw notFound('noSuchExec', `No such exec instance: ${id}`, { id })
    return exec
  }

  create(container: Container, config: ExecConfig): string {
    checkRunning(container)
    parseDetachKeys(config.detachKeys)
    const volume = config.privileged && this.ctx.fences?.fencedVolume(container.view())
    if (volume)
      throw conflict(
        'cannotFence',
        `volume ${volume} has automatic failover, and a privileged process could bypass its fence: run the command without --privileged`,
      )
    const exec = new ExecInstance(container, config)
    this.#byId.set(exec.id, exec)
    container.execs.set(exec.id, exec)
    if (!this.#watched.has(container)) {
      this.#watched.add(container)
      container.lifecycle.removed.on(() => this.#forget(container))
    }
    containerEvent(this.ctx, container, `exec_create: ${config.cmd.join(' ')}`, { execID: exec.id })
    return exec.id
  }

  /**
   * @throws what `start` would refuse: conflict `execEnded`, `execRunning`, and the errors of a container that does not
   * run
   */
  checkStart(exec: ExecInstance): void {
    if (exec.exitCode !== null)
      throw conflict('execEnded', `Error: Exec command ${exec.id} has already run`, { id: exec.id })
    if (exec.hasBeenStarted)
      throw conflict('execRunning', `Error: Exec command ${exec.id} is already running`, { id: exec.id })
    checkRunning(exec.container)
  }

  /** Starts the exec. The client is attached before the process runs. */
  async start(exec: ExecInstance, attach: ExecAttach | null): Promise<Attachment | null> {
    this.checkStart(exec)
    const { container, config } = exec
    exec.hasBeenStarted = true
    let streams: Promise<AttachedStreams> | null = null
    try {
      const handle = await this.#prepare(exec)
      exec.handle = handle
      streams = attach
        ? whileRunning(
            container,
            handle.attach({ stdin: config.attachStdin, stdout: config.attachStdout, stderr: config.attachStderr }),
          )
        : null
      const [height = 0, width = 0] = (attach?.consoleSize ?? config.consoleSize ?? []).map(Number)
      if (config.tty && height > 0 && width > 0) await whileRunning(container, handle.resize(width, height))
      await streams
      await whileRunning(container, handle.start())
      exec.isRunning = true
      containerEvent(this.ctx, container, `exec_start: ${config.cmd.join(' ')}`, { execID: exec.id })
      const ended = handle.exited.then((exitCode) => this.#onExit(exec, exitCode))
      return (
        streams &&
        createAttachment({
          tty: config.tty,
          wantsStdin: config.attachStdin,
          closesStdin: true,
          detachKeys: attach?.detachKeys || config.detachKeys,
          streams,
          onDetach: () => containerEvent(this.ctx, container, 'exec_detach', { execID: exec.id }),
          onClose: () => {},
          // Clients ask for the exit code when the stream ends, so it has to be known by then.
          ended,
        })
      )
    } catch (caught) {
      // Otherwise the created process would remain, stopped before its first instruction.
      void streams?.then(
        (s) => s.close(),
        () => {},
      )
      exec.handle?.signal(SIGKILL).catch(() => {})
      const error = execError(caught, config.cmd[0] ?? '')
      exec.neverRan = true
      this.#end(exec, Number(error.fields.exitCode ?? 126))
      throw error
    }
  }

  async #prepare(exec: ExecInstance): Promise<ExecHandle> {
    const { container, config } = exec
    return whileRunning(
      container,
      container.live!.exec({
        id: exec.id,
        tty: config.tty,
        stdin: config.attachStdin,
        process: await execProcess(this.ctx, container, config),
      }),
    )
  }

  #onExit(exec: ExecInstance, exitCode: number): void {
    this.#end(exec, exitCode)
    containerEvent(this.ctx, exec.container, 'exec_die', { execID: exec.id, exitCode: String(exitCode) })
  }

  #end(exec: ExecInstance, exitCode: number): void {
    exec.isRunning = false
    exec.exitCode = exitCode
    exec.container.execs.delete(exec.id)
    this.#ended.push(exec.id)
    if (this.#ended.length > MAX_FINISHED_EXECS) this.#byId.delete(this.#ended.shift()!)
  }

  /** Forgets the execs of a container that is removed. */
  #forget(container: Container): void {
    for (const [id, exec] of this.#byId) if (exec.container === container) this.#byId.delete(id)
    container.execs.clear()
  }
}

/**
 * Whether a call failed because the shim or process is gone: the container has just exited, and the exit is about to be
 * handled.
 */
export const isExitedError = (caught: unknown): boolean =>
  caught instanceof ShoalError && (caught.code === 'shimGone' || caught.fields.errno === 'ESRCH')

/** Rejects with a conflict if the container has just ended. */
export function whileRunning<T>(container: Container, request: Promise<T>): Promise<T> {
  return request.catch((caught: unknown) => {
    if (!isExitedError(caught)) throw caught
    throw conflict('notRunning', `container ${container.id} is not running`, { id: container.id }, { cause: caught })
  })
}

/** @throws conflict `paused`, `restarting` or `notRunning`, since an exec needs a running container */
export function checkRunning(container: Container): void {
  const { status } = container.record
  if (status === 'paused')
    throw conflict('paused', `Container ${container.id} is paused, unpause the container before exec`, {
      id: container.id,
    })
  if (status === 'restarting')
    throw conflict('restarting', `Container ${container.id} is restarting, wait until the container is running`, {
      id: container.id,
    })
  if (status !== 'running' || !container.live) throw notRunning(container.id)
}
