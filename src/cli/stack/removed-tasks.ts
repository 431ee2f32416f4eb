import type { NodeJson } from '../../common/api/node.js'
import type { ServiceJson } from '../../common/api/service.js'
import { hasEnded, type Task } from '../../compose/stack/index.js'
import type { Api } from '../api.js'
import type { Progress } from '../compose/progress.js'
import { downText, hostnameOf, isDown, NOTICE_DELAY_MS, nameList, Poller } from '../polling.js'
import { stackFilter } from './queries.js'

const POLL_MS = 250
/** The longest wait for the tasks of removed services, in ms. */
const SHUTDOWN_TIMEOUT_MS = 60_000

/** Which tasks to wait for, and for how long. */
export interface RemovedTasksOptions {
  /** By default all that are still listed. */
  readonly isAwaited?: (task: Task) => boolean
  readonly timeoutMs?: number
}

/**
 * Waits for the tasks of a stack's removed services, except those on nodes that are down, which cannot report their end.
 * Returns a warning if tasks are left, otherwise "".
 */
export async function waitForRemovedTasks(
  poller: Poller,
  stack: string,
  { isAwaited = () => true, timeoutMs = Number.POSITIVE_INFINITY }: RemovedTasksOptions = {},
): Promise<string> {
  const { clock } = poller
  const filters = stackFilter(stack)
  const startMs = clock.monotonic()
  for (let shown = ''; ; await clock.sleep(POLL_MS)) {
    const listed = await poller.get<Task[]>('/tasks', { filters })
    const services = new Set((await poller.get<ServiceJson[]>('/services', { filters })).map((s) => s.ID))
    const tasks = listed.filter((t) => !services.has(t.ServiceID) && isAwaited(t))
    if (tasks.length === 0) return ''
    const nodeIds = new Set(tasks.filter((t) => !hasEnded(t)).map((t) => t.NodeID))
    const nodes = (await poller.get<NodeJson[]>('/nodes')).filter((node) => nodeIds.has(node.ID))
    const down = nodes.filter(isDown)
    const stopping = tasks.filter((t) => !down.some((node) => node.ID === t.NodeID))
    if (stopping.length === 0)
      return `${downText(down)}: ${counted(tasks)} of removed services may still run there, and will stop when the node returns. If it is lost: shoal node rm NODE`

    const where = nameList(nodes.filter((node) => !isDown(node)).map(hostnameOf))
    const elapsedMs = clock.monotonic() - startMs
    if (elapsedMs >= timeoutMs)
      return `${counted(stopping)} of removed services did not stop within ${timeoutMs / 1000} s on ${where}`
    const line = `waiting for ${counted(stopping)} of stack ${stack} to stop on ${where}`
    if (where === '' || line === shown || elapsedMs < NOTICE_DELAY_MS) continue
    poller.notify(line)
    shown = line
  }
}

const counted = (tasks: readonly Task[]): string => `${tasks.length} ${tasks.length === 1 ? 'task' : 'tasks'}`

/** Directly after `stack rm` its tasks still run, and a new task would open the same volume as the old one. */
export async function waitForPredecessors(api: Api, stack: string, progress: Progress): Promise<void> {
  const row = 'Tasks of removed services'
  let isShown = false
  const poller = new Poller(api, (line) => {
    isShown = true
    progress.report(row, line)
  })
  const warning = await waitForRemovedTasks(poller, stack, {
    isAwaited: (t) => t.Status.State === 'starting' || t.Status.State === 'running',
    timeoutMs: SHUTDOWN_TIMEOUT_MS,
  })
  if (isShown) progress.report(row, warning ? 'Skipped' : 'Stopped')
  if (warning) progress.warn(`deploying although ${warning}`)
}
