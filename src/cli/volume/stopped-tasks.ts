// Waits for the tasks that a move or a restore of their volume has stopped to run again.

import type { ClusterVolumeJson, ClusterVolumeListJson } from '../../common/api/cluster-volume.js'
import type { NodeNameJson } from '../../common/api/node.js'
import { printable } from '../../common/printable.js'
import { labelledGroup } from '../../common/rules/volume-group.js'
import type { Task } from '../../compose/stack/index.js'
import { ApiError } from '../api.js'
import { Exit } from '../command.js'
import { DOWN_NODE_TIMEOUT_MS, NOTICE_DELAY_MS, type Poller, Stopwatch } from '../polling.js'
import { changesOnly } from '../service/converge.js'
import { pollCondition } from '../service/wait.js'
import { volumePath } from './cluster.js'

/** A running task, and the name of its service. */
export interface Replica {
  readonly service: string
  readonly task: Pick<Task, 'Slot' | 'NodeID' | 'CreatedAt'>
}

/** Where the data is now, and the words for how to go back to the former. */
export interface Destination {
  readonly node: NodeNameJson
  readonly undo: string
}

const NODE_DOWN = 'the node is down'

const isRunning = (task: Task): boolean => task.DesiredState === 'running' && task.Status.State === 'running'

function nullIfNotFound(caught: unknown): null {
  if (caught instanceof ApiError && caught.status === 404) return null
  throw caught
}

const tasksOf = async (poller: Poller, service: string): Promise<Task[]> =>
  (await poller.get<Task[]>('/tasks', { filters: { service: [service] } }).catch(nullIfNotFound)) ?? []

/** The running tasks of the services that use the volume. To be read before they are stopped. */
export async function runningReplicas(poller: Poller, name: string): Promise<Replica[]> {
  const volume = await poller.get<ClusterVolumeJson>(volumePath(name)).catch(nullIfNotFound)
  const groups = volume ? groupsOf(volume) : []
  const all = groups.length > 0 ? (await poller.get<ClusterVolumeListJson>('/shoal/volumes')).Volumes : []
  const together = all.filter((other) => groupsOf(other).some((group) => groups.includes(group)))
  const replicas: Replica[] = []
  for (const service of new Set([volume, ...together].flatMap((v) => v?.Services ?? [])))
    for (const task of await tasksOf(poller, service)) if (isRunning(task)) replicas.push({ service, task })
  return replicas
}

/** The group that it is in, and the one that its label names. Their volumes stop together. */
const groupsOf = ({ Group, Labels = {} }: ClusterVolumeJson): string[] =>
  [Group, labelledGroup(Labels)].flatMap((group) => group || [])

/**
 * Waits until each replica has a stable task again.
 *
 * @throws Exit if its tasks fail, or none reaches the node
 */
export async function waitForReplicas(
  poller: Poller,
  replicas: readonly Replica[],
  { node, undo }: Destination,
  print: (line: string) => void,
): Promise<void> {
  for (const replica of replicas) {
    const error = await waitForReplica(poller, replica, node, print).catch(nullIfNotFound)
    if (error === null) continue
    const { service } = replica
    // What can be done without the node is for the managers to say.
    const alternative = error === NODE_DOWN ? '' : `, or ${undo}`
    throw new Exit(
      1,
      printable(
        `the data is on ${node.Hostname}, but service ${service} does not run there: ${error}; see \`shoal service explain ${service}\`${alternative}`,
      ),
    )
  }
}

/** Returns why the replica does not run, or null if it runs or is not wanted any more. */
async function waitForReplica(
  poller: Poller,
  { service, task: former }: Replica,
  target: NodeNameJson,
  print: (line: string) => void,
): Promise<string | null> {
  const { clock } = poller
  const startMs = clock.monotonic()
  const down = new Stopwatch()
  const notify = changesOnly(print)
  const slot = former.Slot ? String(former.Slot) : target.NodeID
  const isReplaced = (task: Task): boolean =>
    !isRunning(task) && Date.parse(task.CreatedAt) <= Date.parse(former.CreatedAt)
  for await (const { condition, error, blockedMs } of pollCondition(poller, { service, slot, isReplaced })) {
    if (condition.State === 'failed') return error
    if (condition.State === 'available' && condition.Desired > 0) return null
    const isDown = (await poller.downNodes()).some((node) => node.ID === target.NodeID)
    if (condition.State === 'available' && !isDown) break
    const nowMs = clock.monotonic()
    if (Math.max(blockedMs, down.elapsedMs(isDown ? 'down' : '', nowMs)) >= DOWN_NODE_TIMEOUT_MS)
      return isDown ? NODE_DOWN : error || 'its task is not scheduled'
    if (nowMs - startMs >= NOTICE_DELAY_MS && condition.Reason !== 'monitoring')
      notify(`waiting for service ${service} to start on ${target.Hostname}`)
  }
  return null
}
