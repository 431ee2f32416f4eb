import type { Task } from '#proto'
import type { Clock } from '../../common/index.js'
import { LISTEN_POLL_MS, LISTEN_TIMEOUT_MS } from './options.js'
import { gatewayAddressOf, listeningPorts } from './task-sockets.js'

export interface ReadinessModules {
  readonly clock: Clock
  readonly signal: AbortSignal
  /** Reads the task's sockets with `readSockets`. */
  readonly sockets: () => Promise<string>
  /** Called once, if the task is not ready at once. */
  readonly onWaiting: () => Promise<void>
}

/**
 * Waits until a task with a domain listens on a port, or has exited. Without a health check, other services would
 * otherwise reach it while its application still starts. The wait is bounded, and is never a failure.
 */
export async function waitForListener(task: Task, modules: ReadinessModules): Promise<void> {
  const { clock, signal, sockets, onWaiting } = modules
  const address = gatewayAddressOf(task)
  if (!address) return
  const deadlineMs = clock.monotonic() + LISTEN_TIMEOUT_MS
  for (let isFirst = true; clock.monotonic() < deadlineMs; isFirst = false) {
    const list = await sockets()
    if (list === '' || listeningPorts(list, address).length > 0) return
    if (isFirst) await onWaiting()
    await clock.sleep(LISTEN_POLL_MS, signal)
  }
}
