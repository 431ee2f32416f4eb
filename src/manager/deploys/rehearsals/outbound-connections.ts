// Asks the nodes which of a stack's services have connections to the outside (docs/internals/rehearsals.md, "Tunnels"). Only on the leader.
import { CutoverState, type Deployment, type Task, TaskState } from '#proto'
import type { StackConnectionsJson } from '../../../common/api/rehearsal.js'
import { isLostNode, isTerminal, stateOf } from '../../objects/index.js'
import { activeCutover } from '../../project-policy/index.js'
import type { Store } from '../../store/index.js'
import { askNode, type NodeModules } from '../projects/nodes.js'
import { nameOf, servicesOf } from '../stacks/steps.js'
import { withRehearsal } from './rehearsal-result.js'
import type { StackConnections } from './tunnels.js'

type Modules = NodeModules & { readonly store: Store }

/** How long a node may take to answer, and how often it is asked during a cutover, in ms. */
const NODE_TIMEOUT_MS = 5000
const POLL_MS = 1000

/** Returns the connections that the stack's tasks have, or have had in the last two minutes. */
export async function readConnections(
  modules: Modules,
  stack: string,
  signal?: AbortSignal,
): Promise<StackConnections> {
  const view = modules.store.view()
  const services = servicesOf(view, stack)
  // The node of a task that starts reports that late, so each assigned task may be running.
  const mayRun = (task: Task): boolean =>
    stateOf(task) >= TaskState.TASK_ASSIGNED && !isTerminal(task) && !isLostNode(view.get('node', task.nodeId))
  const tasks = services.flatMap(({ id }) => view.tasksOfService(id).filter(mayRun))
  const path = `/shoal/node/connections/${encodeURIComponent(stack)}`
  const silentIds = new Set<string>()
  const answers = await Promise.all(
    [...new Set(tasks.map(({ nodeId }) => nodeId))].map((nodeId) =>
      askNode<StackConnectionsJson>(modules, {
        nodeId,
        path,
        timeoutMs: NODE_TIMEOUT_MS,
        ...(signal && { signal }),
      }).then(
        ({ Tasks }) => Tasks,
        () => void silentIds.add(nodeId),
      ),
    ),
  )
  const reported = answers.flatMap((answer) => answer ?? [])
  const namesOf = (ids: readonly string[]): string[] =>
    services.filter(({ id }) => ids.includes(id)).map(({ spec }) => nameOf(spec))
  return {
    outbound: namesOf(reported.flatMap(({ ServiceID, HasOutbound }) => (HasOutbound ? ServiceID : []))),
    inbound: namesOf(reported.flatMap(({ ServiceID, HasInbound }) => (HasInbound ? ServiceID : []))),
    unknown: namesOf(tasks.flatMap(({ serviceId, nodeId }) => (silentIds.has(nodeId) ? serviceId : []))),
  }
}

/** Whether the new revision runs on data that may still be restored. Its tasks stop only while the restore begins. */
export function mayDiscardWrites(deployment: Deployment | null): boolean {
  const state = activeCutover(deployment)?.state
  return state === CutoverState.CUTOVER_UPDATING || state === CutoverState.CUTOVER_RESTORING
}

/** Records the services that connect to the outside during a cutover. The plan cannot know a new tunnel, or one that seldom connects. */
export async function watchConnections(
  modules: Modules,
  { id, stack }: Deployment,
  signal: AbortSignal,
): Promise<void> {
  const { store, clock } = modules
  for (; mayDiscardWrites(store.view().get('deployment', id)); await clock.sleep(POLL_MS, signal)) {
    const { outbound } = await readConnections(modules, stack, signal)
    if (outbound.length === 0) continue
    await store.update((tx) => {
      const deployment = tx.get('deployment', id)
      if (!deployment) return
      const known = deployment.project!.rehearsal!.outboundServices
      const outboundServices = [...new Set([...known, ...outbound])]
      if (outboundServices.length > known.length)
        tx.update('deployment', withRehearsal(deployment, { outboundServices }))
    })
  }
}
