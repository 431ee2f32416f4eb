import { constants } from 'node:os'
import { Exit } from '../command.js'

const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const

/**
 * Runs work that has to clean up after Ctrl-C. The first signal aborts `controller`, and a second one ends the process.
 *
 * @throws the work's error, or else Exit with the signal's status
 */
export async function abortOnInterrupt<T>(controller: AbortController, work: () => Promise<T>): Promise<T> {
  const removeHandlers = (): void => {
    for (const name of SIGNALS) process.off(name, abort)
  }
  const abort = (name: NodeJS.Signals): void => {
    removeHandlers()
    controller.abort(new Exit(128 + constants.signals[name], 'the deploy was interrupted: run it again to finish it'))
  }
  for (const name of SIGNALS) process.on(name, abort)
  try {
    const result = await work()
    controller.signal.throwIfAborted()
    return result
  } catch (error) {
    throw controller.signal.aborted && (error as Error).name === 'AbortError' ? controller.signal.reason : error
  } finally {
    removeHandlers()
  }
}
