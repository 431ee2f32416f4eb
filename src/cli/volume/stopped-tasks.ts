// Waits for the tasks that a move or a restore of their volume has stopped to run again.
import { printable } from '../../common/printable.js'
import { hasEnded, type Task } from '../../compose/stack/index.js'
import { ApiError } from '../api.js'
import { Exit } from '../command.js'
import { DOWN_NODE_TIMEOUT_MS, NOTICE_DELAY_MS, type Poller, Stopwatch } from '../polling.js'
import { type ClusterVolumeJson, type NodeName, volumePath } from './cluster.js'

const POLL_MS = 200
/** How many tasks of a replica may end before one runs. */
const ATTEMPTS_MAX = 3
/** How long a replica may be without a task before it counts as stopped or removed, in ms. */
const NO_TASK_MS = 5000

/** A running task, and the name of its service. */
export interface Replica {
  readonly service: string
  readonly task: Task
}

/** Where the data is now, and the words for how to go back to the former. */
export interface Destination {
  readonly node: NodeName
  readonly undo: string
}

const isWanted = (task: Task): boolean => task.DesiredState === 'running' || task.DesiredState === 'ready'
const isRunning = (task: Task): boolean => isWanted(task) && task.Status.State === 'running'

function nullIfNotFound(caught: unknown): null {
  if (caught instanceof ApiError && caught.status === 404) return null
  throw caught
}

const tasksOf = async (poller: Poller, service: string): Promise<Task[]> =>
  (await poller.get<Task[]>('/tasks', { filters: { service: [service] } }).catch(nullIfNotFound)) ?? []

/** The running tasks of the services that use the volume. To be read before they are stopped. */
export async function runningReplicas(poller: Poller, name: string): Promise<Replica[]> {
  const volume = await poller.get<ClusterVolumeJson>(volumePath(name)).catch(nullIfNotFound)
  const replicas: Replica[] = []
  for (const service of volume?.Services ?? [])
    for (const task of await tasksOf(poller, service)) if (isRunning(task)) replicas.push({ service, task })
  return replicas
}

/**
 * Waits until each replica has a running task again.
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
    const error = await waitForReplica(poller, replica, node, print)
    if (error === null) continue
    const { service } = replica
    throw new Exit(
      1,
      printable(
        `the data is on ${node.Hostname}, but service ${service} does not run there: ${error}; see \`shoal service explain ${service}\`, or ${undo}`,
      ),
    )
  }
}

/** Returns why the replica does not run, or null if it runs or is not wanted any more. */
async function waitForReplica(
  poller: Poller,
  { service, task: former }: Replica,
  target: NodeName,
  print: (line: string) => void,
): Promise<string | null> {
  const { clock } = poller
  const startMs = clock.monotonic()
  const [absent, blocked] = [new Stopwatch(), new Stopwatch()]
  // Ended tasks may leave the task history between two polls.
  const attempts = new Set<string>()
  let failure: string | null = null
  let isAnnounced = false
  for (; ; await clock.sleep(POLL_MS)) {
    const tasks = (await tasksOf(poller, service)).filter((task) => task.Slot === former.Slot)
    if (tasks.some(isRunning)) return null
    const current = tasks.find((task) => isWanted(task) && !hasEnded(task))
    for (const { ID, NodeID, CreatedAt, Status } of tasks) {
      if (NodeID !== target.NodeID || Date.parse(CreatedAt) <= Date.parse(former.CreatedAt)) continue
      attempts.add(ID)
      if (Status.State === 'failed' || Status.State === 'rejected') failure = Status.Err || 'its task has failed'
    }
    const ended = [...attempts].filter((id) => id !== current?.ID).length
    if (ended >= ATTEMPTS_MAX) return failure ?? `${ended} tasks have ended`

    const isTargetDown = (await poller.downNodes()).some((node) => node.ID === target.NodeID)
    const isBlocked = isTargetDown || (current !== undefined && !current.NodeID)
    const nowMs = clock.monotonic()
    if (absent.elapsedMs(current || isTargetDown ? '' : 'absent', nowMs) >= NO_TASK_MS) return failure
    if (blocked.elapsedMs(isBlocked ? 'blocked' : '', nowMs) >= DOWN_NODE_TIMEOUT_MS)
      return isTargetDown ? 'the node is down' : current?.Status.Err || 'its task is not scheduled'
    if (isAnnounced || nowMs - startMs < NOTICE_DELAY_MS) continue
    print(`waiting for service ${service} to start on ${target.Hostname}`)
    isAnnounced = true
  }
}
