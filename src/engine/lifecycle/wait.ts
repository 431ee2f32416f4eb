import type { Container } from '../container/container.js'
import type { ExitStatus } from '../container/lifecycle.js'
import { isRunningOrRestarting } from '../container/state-machine.js'
import type { WaitCondition } from '../contract.js'

/**
 * Waits for a container, from the moment of the call. `removed` answers when the container is removed. `not-running`
 * answers at once if it does not run, and otherwise at its next end, even if the restart policy starts it again.
 */
export function waitFor(container: Container, condition: WaitCondition, signal: AbortSignal): Promise<ExitStatus> {
  const { state, ended, removed } = container.lifecycle
  if (condition === 'not-running' && !isRunningOrRestarting(state.exiting ?? state))
    return Promise.resolve({ exitCode: state.exitCode, error: state.error })
  return new Promise((resolve, reject) => {
    const done = (ending: ExitStatus): void => {
      off()
      resolve(ending)
    }
    const abort = (): void => {
      off()
      reject(signal.reason)
    }
    // A removal ends every wait, also if the container has not run again.
    const offs = condition === 'removed' ? [removed.on(done)] : [removed.on(done), ended.on(done)]
    const off = (): void => {
      for (const o of offs) o()
      signal.removeEventListener('abort', abort)
    }
    signal.addEventListener('abort', abort, { once: true })
    if (signal.aborted) abort()
  })
}
