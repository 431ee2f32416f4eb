// Whether all hosts were off at once. No manager has seen that, so the first leader afterwards infers it. Pure.
import type { Node, Timestamp } from '#proto'
import { timeText } from '../../common/index.js'
import { clusterMs, isJob, isLostNode, isRunning, maintenanceDeadlineMs, millis, toWallMs } from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import type { Problem } from './contract.js'

export const POWER_FAILURE_KEY = 'power_failure/swarm/'
/** How long the first leader waits for the nodes to report, in ms. */
export const POWER_FAILURE_WAIT_MS = 2 * 60_000

/** What a manager has found when it became the leader for the first time since its start. */
export interface FirstTerm {
  readonly view: ReadView
  /** The cluster time of the last commit before. */
  readonly storedMs: number
  readonly now: Timestamp
}

export interface PowerFailure {
  readonly cause: string
  /** The wall time of the last commit before it. */
  readonly beganMs: number
  /** The cluster time of that commit. All problems that were observed later have begun with the failure. */
  readonly observedMs: number
  /** Those that ran. */
  readonly services: readonly string[]
}

export const powerFailureProblem = (cause: string, sinceMs: number): Problem => ({
  kind: 'power_failure',
  subject: { type: 'swarm', name: '' },
  cause,
  remedy: 'this was probably a power failure, unless you have restarted them; Shoal starts their services by itself',
  sinceMs,
})

/** Null unless most nodes have rebooted since the last commit, and the others are down. */
export function findPowerFailure({ view: before, storedMs, now }: FirstTerm, view: ReadView): PowerFailure | null {
  const nodes = before.list('node').filter((node) => node.description && !isLostNode(node))
  const hasRebooted = (node: Node): boolean => {
    const [old, current] = [node, view.get('node', node.id)].map((n) => n?.description?.maintenance?.bootId)
    if (old && current && old !== current) return true
    return before
      .tasksOfNode(node.id)
      .some((task) => isRunning(task) && view.get('task', task.id)?.status?.isInterrupted)
  }
  if (storedMs === 0 || nodes.every((node) => maintenanceDeadlineMs(node) !== undefined)) return null
  if (!nodes.every((node) => isLostNode(view.get('node', node.id)) || hasRebooted(node))) return null
  if (2 * nodes.filter(hasRebooted).length <= nodes.length) return null

  const tasks = nodes.flatMap((node) => before.tasksOfNode(node.id))
  // The latest write has the last leader's offset between the two clocks.
  const latest = [...nodes, ...tasks]
    .map(({ meta }) => meta!.updatedAt!)
    .reduce((a, b) => (clusterMs(a) >= clusterMs(b) ? a : b))
  const beganMs = Math.min(toWallMs(storedMs, latest), millis(now))
  const serviceIds = new Set(tasks.filter(isRunning).map((task) => task.serviceId))
  const services = before.list('service').filter((service) => serviceIds.has(service.id) && !isJob(service))
  return {
    cause: `all hosts were off from about ${timeText(beganMs)} until ${timeText(millis(now))}`,
    beganMs,
    observedMs: storedMs + 1,
    services: services.map(({ id, spec }) => spec?.annotations?.name ?? id),
  }
}
