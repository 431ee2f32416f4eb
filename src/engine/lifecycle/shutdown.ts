import { isGatewayContainer } from '../../common/gateway.js'
import { ShoalError } from '../../common/index.js'
import type { Container } from '../container/container.js'
import type { EngineContext } from '../context.js'
import { forEach } from './parallel.js'
import { DEFAULT_STOP_TIMEOUT_SECONDS, stopContainer } from './stop.js'

/**
 * Handles containers at daemon shutdown: they keep running with live-restore, and are stopped otherwise. Resolves when
 * their exits are recorded and published. `ctx.isStopping()` is true by then, so none is restarted.
 */
export async function shutdownContainers(ctx: EngineContext): Promise<void> {
  for (const container of ctx.registry.all()) {
    container.restartTimer?.cancel()
    container.health?.stop()
  }
  if (!ctx.options.liveRestore) await stopAll(ctx)
  // Wait for exit handling: cleanup and auto-remove.
  await Promise.all(ctx.registry.all().map((c) => c.lock.run(async () => {})))
  for (const container of ctx.registry.all()) container.flushDieEvent()
}

/** Stops all containers at once. Each gets its own stop signal and timeout, within that of the daemon. */
async function stopAll(ctx: EngineContext): Promise<void> {
  // The gateway serves the tasks of other nodes too, so it stops only with the host.
  const all = ctx.registry.all().filter((c) => ctx.options.isHostShuttingDown || !isGatewayContainer(c.record))
  const maxSeconds = ctx.options.shutdownTimeoutSeconds
  await forEach(
    all,
    async (container) => {
      // A start under way is completed first. Otherwise the new process would outlive the daemon.
      await container.lock.run(async () => {})
      if (!container.isRunning) return
      container.record.isInterrupted = true // written with the exit
      try {
        await stopContainer(ctx, container, {
          isManual: false,
          timeoutSeconds: shutdownSeconds(
            container.record.config.StopTimeout ?? DEFAULT_STOP_TIMEOUT_SECONDS,
            maxSeconds,
          ),
        })
      } catch (caught) {
        const error = ShoalError.from(caught)
        if (error.kind !== 'notModified')
          ctx.logger.error('failed to stop container', { containerId: container.id, error: error.message })
      }
      if (ctx.options.isHostShuttingDown) await markUnfinished(ctx, container)
    },
    all.length,
  )
}

/** An on-failure container that was stopped by the host's shutdown starts again at boot, whatever its exit code. */
async function markUnfinished(ctx: EngineContext, { lock, record }: Container): Promise<void> {
  await lock.run(async () => {
    if (record.hostConfig.RestartPolicy?.Name !== 'on-failure' || record.status !== 'exited') return
    record.status = 'restarting'
    await ctx.store.putState(record)
  })
}

/**
 * How long a container may take to stop, in seconds: its own time, but no longer than the daemon's. Negative means
 * without end.
 */
export const shutdownSeconds = (own: number, maxSeconds: number): number =>
  maxSeconds < 0 ? own : Math.min(own < 0 ? maxSeconds : own, maxSeconds)
