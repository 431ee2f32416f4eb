import { ShoalError } from '../../common/index.js'
import type { Container } from '../container/container.js'
import type { StopOptions } from '../container/state-machine.js'
import { parseSignal } from '../process/signals.js'

/** How long `docker stop` waits without -t, if the container has no StopTimeout of its own. */
export const DEFAULT_STOP_TIMEOUT_SECONDS = 10

/** Completes the options of a request with the container's own. */
export function stopOptions(
  { record: { config } }: Container,
  given: { readonly signal?: string; readonly timeoutSeconds?: number } = {},
): StopOptions {
  const timeoutMs = Number(given.timeoutSeconds ?? config.StopTimeout ?? DEFAULT_STOP_TIMEOUT_SECONDS) * 1000
  try {
    return { signal: parseSignal(given.signal || config.StopSignal || 'SIGTERM'), timeoutMs }
  } catch (caught) {
    return { signal: ShoalError.from(caught), timeoutMs }
  }
}
