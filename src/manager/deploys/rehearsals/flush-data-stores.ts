// Has the data stores that keep running in a cutover write what they have acknowledged, before the restore point. Only on the leader.
import type { Deployment, Task } from '#proto'
import { ShoalError } from '../../../common/index.js'
import { taskName } from '../../../common/rules/task-template.js'
import { clusterMs, holdsNode } from '../../objects/index.js'
import { activeCutover, runsDataStore } from '../../project-policy/index.js'
import { askNode } from '../projects/nodes.js'
import { nameOf, servicesOf } from '../stacks/steps.js'
import { runsRedis } from './cutover-services.js'
import type { CheckModules } from './domain-checks.js'

/** How long a Redis may take to save, in ms. */
const SAVE_TIMEOUT_MS = 60_000
/**
 * The least time from the last response to the point, in ms. A session or a stored setting can relax commits too, and a
 * database then writes them within this time. The stop of its clients seldom takes less.
 */
const WRITE_DELAY_MS = 1000

/** Returns the error of each service that has not saved, by its name. Those have to stop, which saves too. Call it when their clients have stopped. */
export async function flushDataStores(
  modules: CheckModules,
  deployment: Deployment,
  signal: AbortSignal,
): Promise<Map<string, string>> {
  const { store, clock } = modules
  const view = store.view()
  const { keptServices } = deployment.project!.rehearsal!
  const stores = servicesOf(view, deployment.stack).filter(
    ({ spec }) => keptServices.includes(nameOf(spec)) && runsDataStore({ spec: spec! }),
  )
  const save = (task: Task): Promise<string> => {
    const path = `/shoal/node/containers/${taskName(task)}/save`
    // The node may be down or of an older version, or it may lack the password.
    return askNode(modules, { nodeId: task.nodeId, path, body: {}, timeoutMs: SAVE_TIMEOUT_MS, signal }).then(
      () => '',
      (caught: unknown) => ShoalError.from(caught).message,
    )
  }
  const results = await Promise.all(
    stores
      .filter(({ spec }) => runsRedis(spec!))
      .map(async ({ id, spec }) => {
        const errors = await Promise.all(view.tasksOfService(id).filter(holdsNode).map(save))
        return [nameOf(spec), errors.find(Boolean) ?? ''] as const
      }),
  )
  signal.throwIfAborted()
  const remainingMs = clusterMs(activeCutover(deployment)!.since) + WRITE_DELAY_MS - clusterMs(store.now())
  if (stores.length > 0 && remainingMs > 0) await clock.sleep(Math.min(remainingMs, WRITE_DELAY_MS), signal)
  return new Map(results.filter(([, error]) => error !== ''))
}
