import type { Task } from '#proto'
import type { Clock } from '../../common/index.js'
import { DRAIN_DEFAULT_MS, DRAIN_POLL_MS } from './options.js'
import { gatewayAddressOf, hasConnections, readSockets } from './task-sockets.js'

/**
 * Waits until gateways have no connection to a stopping task, for at most its stop grace period. They send it no new
 * requests, and close their connections as the open ones end. They close streams too if the service has no ready task
 * (stream-closer.ts). Counting here needs no message from any gateway.
 *
 * @param pid a process of the task's container
 */
export async function drainTask(
  task: Task,
  pid: number,
  { clock, signal }: { readonly clock: Clock; readonly signal: AbortSignal },
): Promise<void> {
  const address = gatewayAddressOf(task)
  if (!address || pid === 0) return
  const grace = task.spec?.container?.stopGracePeriod ?? null
  const deadlineMs = clock.monotonic() + (grace === null ? DRAIN_DEFAULT_MS : Number(grace) / 1e6)
  while (clock.monotonic() < deadlineMs) {
    if (!hasConnections(await readSockets(pid), address)) return
    await clock.sleep(DRAIN_POLL_MS, signal)
  }
}
