import { conflict, internal, ShoalError } from '../../common/index.js'
import type { Container, ExitStatus } from '../container/container.js'
import { containerEvent } from '../container/container-events.js'
import type { EngineContext } from '../context.js'
import { parseSignal, SIGKILL, SIGTERM } from '../process/signals.js'

/** How long `docker stop` waits without -t, if the container has no StopTimeout of its own. */
export const DEFAULT_STOP_TIMEOUT_SECONDS = 10
/** How long a process may take to end after SIGKILL, in ms. Only one that is stuck in the kernel takes longer. */
const KILL_TIMEOUT_MS = 10_000

/** The error when there is nothing to do. */
export const notModified = (message: string): ShoalError => new ShoalError('notModified', 'notModified', message)

/** Cancels a scheduled restart and resets the backoff. */
export function cancelRestart(container: Container): void {
  container.restartTimer?.cancel()
  container.restartTimer = null
  container.restartDelayMs = 0
}

/** Waits for the next exit of the process, from the moment of the call. Null on timeout. */
function nextExit(ctx: EngineContext, container: Container, timeoutMs: number | null): Promise<ExitStatus | null> {
  return new Promise((resolve) => {
    const off = container.ended.on((ending) => {
      timer?.cancel()
      off()
      resolve(ending)
    })
    const timer =
      timeoutMs === null
        ? null
        : ctx.clock.after(timeoutMs, () => {
            off()
            resolve(null)
          })
  })
}

/**
 * Stops a container. Resolves when the process has ended, by the stop signal, or by SIGKILL after the timeout
 * (negative: never).
 *
 * @throws notModified where it does not run; internal `killTimeout` where even SIGKILL does not end it
 */
export async function stopContainer(
  ctx: EngineContext,
  container: Container,
  options: { readonly signal?: string; readonly timeoutSeconds?: number; readonly isManual: boolean },
): Promise<void> {
  const { record } = container
  const signal = parseSignal(options.signal || record.config.StopSignal || 'SIGTERM')
  const waiting = await container.locked(async () => {
    if (options.isManual && (container.isRunning || record.status === 'restarting')) {
      record.hasBeenManuallyStopped = true
      await (container.isRunning ? ctx.store.putNoSync(record) : Promise.resolve())
    }
    if (await cancelPendingRestart(ctx, container)) return true
    if (!container.isRunning || !container.live) return false
    container.isStopRequested = true
    return null
  })
  if (waiting === true) return
  if (waiting === false) throw notModified(`container ${container.id} is not running`)
  const seconds = options.timeoutSeconds ?? record.config.StopTimeout ?? DEFAULT_STOP_TIMEOUT_SECONDS
  const first = nextExit(ctx, container, seconds < 0 ? null : seconds * 1000)
  await signalLive(ctx, container, signal, { thaw: true })
  if ((await first) === null) {
    const second = nextExit(ctx, container, KILL_TIMEOUT_MS)
    await signalLive(ctx, container, SIGKILL, { thaw: true })
    if ((await second) === null && container.isRunning)
      throw internal(
        'killTimeout',
        `cannot stop container ${container.id}: it did not exit ${KILL_TIMEOUT_MS} ms after SIGKILL`,
        {
          id: container.id,
        },
      )
  }
  containerEvent(ctx, container, 'stop')
}

/** Cancels a pending restart, and returns whether there was one. The caller holds the lock. */
async function cancelPendingRestart(ctx: EngineContext, container: Container): Promise<boolean> {
  const { record } = container
  if (record.status !== 'restarting') return false
  cancelRestart(container)
  record.status = 'exited'
  await ctx.store.putState(record)
  container.ended.emit({ exitCode: record.exitCode, error: record.error })
  return true
}

async function signalLive(
  ctx: EngineContext,
  container: Container,
  signal: number,
  options: { readonly thaw: boolean },
): Promise<void> {
  const { live } = container
  if (!live) return
  try {
    await live.signal(signal)
    containerEvent(ctx, container, 'kill', { signal: String(signal) })
    if (options.thaw && container.record.status === 'paused') {
      await live.resume()
      container.record.status = 'running'
    }
  } catch (caught) {
    // The process was just exiting, and its exit is about to be handled.
    const { kind, fields } = ShoalError.from(caught)
    if (kind !== 'unavailable' && fields.errno !== 'ESRCH') throw caught
  }
}

/**
 * Sends a signal, by name or number. After SIGKILL it waits for the end.
 *
 * @throws conflict `notRunning`, internal `killTimeout`
 */
export async function killContainer(ctx: EngineContext, container: Container, signalText: string): Promise<void> {
  const signal = parseSignal(signalText || 'SIGKILL')
  await container.awaitStart()
  const { record } = container
  if (record.status !== 'restarting' && (!container.isRunning || !container.live))
    throw conflict('notRunning', `container ${container.id} is not running`, {
      id: container.id,
    })
  const isStop = signal === SIGKILL || signal === parseSignal(record.config.StopSignal || String(SIGTERM))
  const markStopped = (): Promise<void> => {
    container.isStopRequested = true
    record.hasBeenManuallyStopped = true
    return ctx.store.putNoSync(record)
  }
  if (isStop && record.status === 'restarting') {
    // Under the lock, since a restart that begins meanwhile clears the request.
    if (await container.locked(() => markStopped().then(() => cancelPendingRestart(ctx, container)))) return
  } else if (isStop) await markStopped()
  // A process that has just exited is reported as running until its cleanup is done.
  const isReportedRunning = container.live !== null || container.isExiting
  const ended = signal === SIGKILL && isReportedRunning ? nextExit(ctx, container, KILL_TIMEOUT_MS) : null
  await signalLive(ctx, container, signal, { thaw: isStop })
  // Like dockerd, answers a SIGKILL when the process is gone.
  if (ended && (await ended) === null && container.isRunning)
    throw internal(
      'killTimeout',
      `cannot kill container ${container.id}: it did not exit ${KILL_TIMEOUT_MS} ms after SIGKILL`,
    )
}
