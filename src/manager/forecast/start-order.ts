// Decides how much later a replacement starts because of its `depends_on`.
import type { Service } from '#proto'
import { holdsNode, isReady, isWanted } from '../objects/index.js'
import { DEPENDENCY_WAIT_MS, dependenciesOf } from '../project-policy/index.js'
import type { DryRun } from './dry-run.js'
import { type Failure, startMs } from './failure.js'

/**
 * Returns how long after the failure a service's replacement may start, in ms.
 *
 * @param assignedMs when it gets its node
 * @param known the results for the dependencies so far, by service id
 */
export function startAllowedMs(
  failure: Failure,
  run: DryRun,
  service: Service,
  assignedMs: number,
  known = new Map<string, number>(),
): number {
  const { view, lost } = failure
  const readyMs = (dependency: Service): number => {
    const ready = view.tasksOfService(dependency.id).filter(isReady)
    if (ready.length === 0 || ready.some(({ nodeId }) => !lost.has(nodeId))) return 0
    const next = run.replacementsOf(dependency.id).find(holdsNode)
    // A task whose volume does not fail over stays on its lost node. One that finds no node is not waited for.
    if (!next) return ready.some(({ id }) => isWanted(run.view.get('task', id)!)) ? assignedMs + DEPENDENCY_WAIT_MS : 0
    if (!known.has(dependency.id)) {
      // This entry ends a cycle.
      known.set(dependency.id, 0)
      const allowedMs = startAllowedMs(failure, run, dependency, run.assignedAfterMs.get(next.id)!, known)
      known.set(dependency.id, allowedMs + Math.min(startMs(ready), DEPENDENCY_WAIT_MS))
    }
    return known.get(dependency.id)!
  }
  return Math.max(assignedMs, ...dependenciesOf(view, service).map((dependency) => readyMs(dependency.service)))
}
