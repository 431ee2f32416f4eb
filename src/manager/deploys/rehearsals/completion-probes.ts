// Waits for a service that has to exit with 0, such as a migration that is no job.
import type { Task } from '#proto'
import { EPHEMERAL_PORT_MIN } from '../../../common/rules/startup.js'
import { errorOf, hasFailedByItself, hasFinalExit, isRunning, isStopped } from '../../objects/index.js'
import { hasCompleted } from '../stacks/active-services.js'
import type { CheckModules } from './domain-checks.js'
import { observeService, type ServiceWait } from './port-probes.js'
import { limitText, OTHER_PORTS_WAIT_MS, waitText } from './probe-rules.js'
import { ExitTracker, fatalExit } from './task-exits.js'

const POLL_MS = 1000

/** How the wait has ended. `listening`: the service keeps a port open instead, so the release has made it a server. */
export type CompletionOutcome =
  | { readonly type: 'completed' | 'listening'; readonly startMs: number }
  | { readonly type: 'failed' | 'nodeFailed'; readonly message: string }

/** Waits until the service has completed, keeps listening, or has failed. */
export function awaitCompletion(modules: CheckModules, wait: ServiceWait): Promise<CompletionOutcome> {
  wait.starting.add(wait.name)
  return pollTasks(modules, wait).finally(() => wait.starting.delete(wait.name))
}

async function pollTasks(modules: CheckModules, wait: ServiceWait): Promise<CompletionOutcome> {
  const { store, clock } = modules
  const { name, starting, timeoutMs, signal } = wait
  const beganMs = clock.monotonic()
  const tracker = new ExitTracker(store.view(), name)
  const exits: Task[] = []
  for (let closedMs = beganMs; ; await clock.sleep(POLL_MS, signal)) {
    const { ports = [] } = await observeService(modules, name, signal)
    const [view, nowMs] = [store.view(), clock.monotonic()]
    const service = view.byName('service', name)
    if (!service || isStopped(service)) return { type: 'nodeFailed', message: 'it was stopped or removed' }
    if (hasCompleted(view, service)) return { type: 'completed', startMs: nowMs - beganMs }
    if (!ports.some((port) => port < EPHEMERAL_PORT_MIN)) closedMs = nowMs
    if (nowMs - closedMs >= OTHER_PORTS_WAIT_MS) return { type: 'listening', startMs: closedMs - beganMs }
    // A task that the history has dropped was replaced, so it has failed too.
    for (const task of tracker.takeExits(view).filter((exit) => hasFailedByItself(exit) || isRunning(exit))) {
      starting.delete(name)
      // The service may be waiting for one that is still starting, such as its database.
      if (starting.size === 0 || hasFinalExit(task)) exits.push(task)
    }
    const fatal = fatalExit(exits)
    if (fatal) return { type: 'failed', message: `it has not completed: ${errorOf(fatal) || 'its task has exited'}` }
    if (nowMs - beganMs >= timeoutMs) return { type: 'failed', message: `it has not completed ${limitText(timeoutMs)}` }
    await wait.onWait(waitText(`${name} to complete`, timeoutMs))
  }
}
