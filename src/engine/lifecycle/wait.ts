import type { Container, ExitStatus } from '../container/container.js'
import type { WaitCondition } from '../contract.js'

/**
 * Waits for a container, from the moment of the call. `removed` answers when the container is removed. `not-running`
 * answers at once if it does not run, and otherwise at its next end, even if the restart policy starts it again.
 */
export function waitFor(container: Container, condition: WaitCondition, signal: AbortSignal): Promise<ExitStatus> {
  const { record } = container
  if (condition === 'not-running' && !container.isRunning && !container.isExiting && record.status !== 'restarting')
    return Promise.resolve({ exitCode: record.exitCode, error: record.error })
  return new Promise((resolve, reject) => {
    const done = (ending: ExitStatus): void => {
      off()
      resolve(ending)
    }
    const abort = (): void => {
      off()
      reject(signal.reason)
    }
    const offs = [
      condition === 'removed' ? container.removed.on(done) : container.ended.on(done),
      // The container was removed without running again. Whoever waits must not hang.
      condition === 'removed' ? () => {} : container.removed.on(done),
    ]
    const off = (): void => {
      for (const o of offs) o()
      signal.removeEventListener('abort', abort)
    }
    signal.addEventListener('abort', abort, { once: true })
    if (signal.aborted) abort()
  })
}
