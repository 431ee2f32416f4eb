import { ShoalError } from '../../common/index.js'
import { isGatewayContainer } from '../../common/rules/gateway.js'
import type { Container } from '../container/container.js'
import type { EngineContext } from '../context.js'
import { DEFAULT_STOP_TIMEOUT_SECONDS, stopOptions } from './stop.js'

/**
 * Handles containers at daemon shutdown: they keep running with live-restore, and are stopped otherwise. Resolves when
 * their exits are recorded and published. Each gets its own stop signal and timeout, within that of the daemon.
 */
export async function shutdownContainers(ctx: EngineContext): Promise<void> {
  await Promise.all(ctx.registry.all().map((container) => shutdown(ctx, container)))
  // Wait for exit handling: cleanup and auto-remove.
  await Promise.allSettled(ctx.registry.all().map((c) => c.lifecycle.locked(async () => c.flushDieEvent())))
}

async function shutdown({ options, logger }: EngineContext, container: Container): Promise<void> {
  const { id, record, lifecycle } = container
  const { liveRestore, isHostShuttingDown = false, shutdownTimeoutSeconds } = options
  // The gateway serves the tasks of other nodes too, so it stops only with the host.
  const keepsRunning = liveRestore || (!isHostShuttingDown && isGatewayContainer(record))
  const ownSeconds = record.config.StopTimeout ?? DEFAULT_STOP_TIMEOUT_SECONDS
  const timeoutSeconds = shutdownSeconds(Number(ownSeconds), shutdownTimeoutSeconds)
  const stop = keepsRunning ? null : stopOptions(container, { timeoutSeconds })
  await lifecycle.request({ type: 'shutdown', stop, isHostShuttingDown }).catch((caught: unknown) => {
    logger.error('failed to stop container', { containerId: id, error: ShoalError.from(caught).message })
  })
}

/**
 * How long a container may take to stop, in seconds: its own time, but no longer than the daemon's. Negative means
 * without end.
 */
export const shutdownSeconds = (own: number, maxSeconds: number): number =>
  maxSeconds < 0 ? own : Math.min(own < 0 ? maxSeconds : own, maxSeconds)
