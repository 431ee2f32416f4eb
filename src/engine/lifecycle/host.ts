import type { Container } from '../container/container.js'
import { containerEvent } from '../container/container-events.js'
import type { LifecycleHost } from '../container/lifecycle.js'
import type { EngineContext } from '../context.js'
import { whileRunning } from '../exec/exec.js'
import { startHealth } from '../exec/health.js'
import { releaseShm } from '../mounts/shared-memory.js'
import { unmountAll } from '../mounts/volumes.js'
import { disconnectNetworks } from '../network/endpoints.js'
import { startError } from '../process/start-error.js'
import { connectPending, launch } from './launch.js'
import { removeContainer, unregister } from './removal.js'

/**
 * dockerd emits `die` last, some milliseconds after responding to a stop. Some versions of Compose crash if they
 * receive it before the response.
 */
const DIE_DELAY_MS = 10

/** Connects a container's life cycle to the store, the runtime, networks and volumes. */
export function lifecycleHost(ctx: EngineContext, container: Container): LifecycleHost {
  const { record } = container
  return {
    clock: ctx.clock,
    logger: ctx.logger,
    store: (sync) => (sync ? ctx.store.putState(record) : ctx.store.putNoSync(record)),
    launch() {
      container.flushDieEvent() // the previous run's `die` must precede this run's network events
      return launch(ctx, container).catch((caught: unknown) => {
        container.volumeClaim = null
        throw startError(caught, record.path)
      })
    },
    monitor(live) {
      container.volumeClaim = null
      container.health = startHealth(ctx, container, live)
      container.health?.setPaused(live.isPaused)
      return connectPending(container, live)
    },
    async setPaused(live, isPaused) {
      await whileRunning(container, isPaused ? live.pause() : live.resume())
      container.health?.setPaused(isPaused)
    },
    stopHealth: () => container.health?.stop(),
    cancelAttachments: () => container.cancelAttachments(),
    release() {
      ctx.logPlugins.disconnect(container)
      for (const exec of container.execs.values()) exec.onContainerExit()
      const networks = disconnectNetworks(ctx, container)
      const disconnected = networks.catch(() => {})
      return [networks, unmountAll(ctx, container, disconnected), releaseShm(ctx, container)]
    },
    deleteShim: (recorded) => ctx.runtime.delete(record.id, recorded),
    remove: () => removeContainer(ctx, container),
    unregister: () => unregister(ctx, container),
    publish(action, attributes) {
      const emit = (): void => containerEvent(ctx, container, action, attributes)
      if (action !== 'die') return emit()
      container.health?.markUnhealthy()
      container.deferDieEvent(emit, (flush) => ctx.clock.after(DIE_DELAY_MS, flush))
    },
  }
}
