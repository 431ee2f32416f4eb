import { type Node, RestartCondition, type Service, type Task, TaskState, Task as TaskType, UpdateState } from '#proto'
import { rfc3339, runAtOnce } from '../../common/index.js'
import { isStartingUp, startupText } from '../../common/rules/startup.js'
import { autoscaleRemarks } from '../autoscale/explain.js'
import {
  autoscalePolicy,
  byCreation,
  clusterMs,
  desiredReplicas,
  hasFailedByItself,
  hasFinalExit,
  isGlobal,
  isHalted,
  isJob,
  isTerminal,
  isUnready,
  isWanted,
  millis,
  stateOf,
  usesIngress,
} from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { Explanation, filtersFor } from '../placement/filters.js'
import { NodeInfo, ServiceCounts } from '../placement/node-info.js'
import { PlacementPolicies } from '../placement/placement-policies.js'
import { nodeName } from '../problems/index.js'
import { dependencyWait } from '../project-policy/index.js'
import { chooseNode } from '../scheduler/volume-constraints.js'
import { StackAffinity, type VolumeConstraint, VolumePlacement } from '../volume-model/index.js'
import { earlierExits } from './earlier-exits.js'
import { PlacementExplainer } from './explain-placement.js'
import { type ExplainedSlots, explainedSlots } from './explained-slots.js'

/** The answer of one filter for one node. */
export interface FilterVerdict {
  readonly filter: string
  readonly fits: boolean
  /** What the task asks for, and what the node has. */
  readonly numbers: string
}

/** The answers of all filters for one node. */
export interface NodeVerdict {
  readonly nodeId: string
  readonly hostname: string
  readonly fits: boolean
  /** The filters that concern this task, in the order in which the scheduler asks them. */
  readonly filters: readonly FilterVerdict[]
  /** Tasks of the service on the node, without the one in question. */
  readonly tasksOfService: number
  readonly tasks: number
  /** Whether the service's tasks failed there so often that the node is chosen last. */
  readonly isFailing: boolean
}

/** Why a task is where it is, or nowhere. */
export interface TaskVerdict {
  /** The task's id, or "" if a global service has no task on the node. */
  readonly taskId: string
  /** The task's name, such as `web.2`, or `web.HOSTNAME` for a global service. */
  readonly name: string
  readonly state: TaskState
  readonly why: string
  /** The task, this one or an earlier one, whose log may show why it exited; "" if there is none. */
  readonly exitedTaskId: string
  /**
   * The verdict for each node. It is given for tasks that were asked for by name, and for the first that waits for a
   * node.
   */
  readonly nodes: readonly NodeVerdict[]
}

/** What `shoal service explain` shows. */
export interface ServiceVerdict {
  readonly serviceId: string
  readonly name: string
  readonly remarks: readonly string[]
  readonly isAutoscaled: boolean
  readonly tasks: readonly TaskVerdict[]
}

type View = ReadView

/** The nodes as the scheduler sees them, without the task that is being placed. */
class NodeSet {
  readonly counts: ServiceCounts
  readonly nodes = new Map<string, NodeInfo>()

  constructor(
    private readonly view: View,
    without: Task | null,
  ) {
    this.counts = new ServiceCounts(new PlacementPolicies(() => view))
    for (const node of view.list('node')) this.nodes.set(node.id, new NodeInfo(node, this.counts))
    for (const [id, node] of this.nodes)
      for (const task of view.tasksOfNode(id)) {
        if (task.id === without?.id) continue
        node.updateTask(task)
        if (hasFailedByItself(task)) node.recordFailure(task)
      }
  }

  verdicts(task: Task, nowMs: number, nodes: Iterable<NodeInfo> = this.nodes.values()): NodeVerdict[] {
    const constraint = new VolumePlacement(this.view).constraintOf(successorOf(task, this.view))
    return [...nodes].map((mirror) => {
      const filters = filtersFor(task, mirror)
        .map((f) => ({
          filter: f.name,
          fits: f.fits(task, mirror),
          numbers: f.compare(task, mirror),
        }))
        .concat(volumeVerdict(constraint, mirror.node))
        .filter((v) => v.numbers !== '' || !v.fits)
      return {
        nodeId: mirror.node.id,
        hostname: nameOf(mirror.node),
        fits: filters.every((f) => f.fits),
        filters,
        tasksOfService: mirror.tasksOfService(task.serviceId),
        tasks: mirror.totalTasks,
        isFailing: mirror.isFailing(task, nowMs),
      }
    })
  }

  /** Returns the node on which the scheduler would put the task now. */
  choice(task: Task, nowMs: number): { readonly node: Node | null; readonly reason: string } {
    const { view, nodes, counts } = this
    const successor = successorOf(task, view)
    const constraint = new VolumePlacement(view).constraintOf(successor)
    const { node, reason } = chooseNode(successor, constraint, {
      view,
      nodes,
      counts,
      nowMs,
      affinity: new StackAffinity(view),
    })
    return { node: node?.node ?? null, reason }
  }
}

/** Returns the task as the scheduler would see it if it had to be placed again. */
function successorOf(task: Task, view: View): Task {
  const service = view.get('service', task.serviceId)
  return task.nodeId === '' || (service && isGlobal(service)) ? task : { ...task, nodeId: '', lastNodeId: task.nodeId }
}

function volumeVerdict(constraint: VolumeConstraint, node: Node): FilterVerdict {
  const verdict = (fits: boolean, numbers: string): FilterVerdict => ({ filter: 'volumes', fits, numbers })
  switch (constraint.kind) {
    case 'wait':
      return verdict(false, constraint.reason.split(': ')[0]!)
    case 'home':
      return verdict(constraint.node.id === node.id, `volume ${constraint.name} is on ${nameOf(constraint.node)}`)
    case 'newHome':
      return constraint.excluded.some((n) => n.id === node.id)
        ? verdict(false, `its volume ${constraint.name} has a plugin or driver options`)
        : verdict(true, '')
    case 'prefer':
      return verdict(
        true,
        constraint.nodes.some((n) => n.id === node.id)
          ? `preferred: it has ${constraint.mount} ${constraint.name}`
          : '',
      )
    default:
      return verdict(true, '')
  }
}

const nameOf = (node: Node | null): string => (node ? nodeName(node) : '')

/**
 * Explains why a service's tasks are where they are, or nowhere. It works on any manager, from one view. `place`: only
 * the task of this slot number or, for global services, of this node (id or host name).
 */
export function explainService(
  view: View,
  service: Service,
  place: string | null,
  nowMs: number,
  { places, remarks }: ExplainedSlots = runAtOnce(explainedSlots(view, service, place)),
): ServiceVerdict {
  const name = service.spec?.annotations?.name ?? service.id
  const global = isGlobal(service)
  // For a global service, the answer also lists the nodes without a wanted task, and what keeps them from having one.
  const without = global ? nodesWithout(view, service, places) : null
  const verdicts: TaskVerdict[] = []
  const placement = new PlacementExplainer(view, service, (id) => nameOf(view.get('node', id)))
  let isDetailed = false
  for (const [key, tasks] of [...places].sort(([a], [b]) => Number(a) - Number(b) || (a < b ? -1 : 1))) {
    if (without?.refused.has(key)) continue
    const node = global ? view.get('node', key) : null
    if (place !== null && place !== key && (!global || nameOf(node).toLowerCase() !== place.toLowerCase())) continue
    tasks.sort(byCreation)
    const shown = tasks.filter(isWanted)
    for (const task of shown.length > 0 ? shown : tasks.slice(-1)) {
      const waits = isWanted(task) && stateOf(task) === TaskState.TASK_PENDING
      const hasNodes: boolean = place !== null || (waits && !isDetailed)
      isDetailed ||= hasNodes
      const { why, nodes } = explainTask(view, service, task, hasNodes, nowMs)
      const earlier = isWanted(task)
        ? earlierExits(tasks.slice(0, tasks.indexOf(task) + 1), isJob(service), nowMs)
        : null
      const exited = earlier?.last ?? (stateOf(task) === TaskState.TASK_FAILED ? task : null)
      verdicts.push({
        taskId: task.id,
        name: `${name}.${global ? nameOf(node) || key : key}`,
        state: stateOf(task),
        why: `${why}${placement.suffix(task)}${earlier ? `; ${earlier.summary}${endingOf(view, earlier.last)}` : ''}`,
        exitedTaskId: exited?.status?.container?.containerId ? exited.id : '',
        nodes,
      })
    }
  }
  if (without) verdicts.push(...verdictsWithout(without, service, name, place, nowMs))
  return {
    serviceId: service.id,
    name,
    isAutoscaled: autoscalePolicy(service) !== null,
    remarks: [...remarksOf(service), ...placement.remarks(), ...remarks],
    tasks: verdicts,
  }
}

function explainTask(
  view: View,
  service: Service,
  task: Task,
  hasNodes: boolean,
  nowMs: number,
): Pick<TaskVerdict, 'why' | 'nodes'> {
  const nodeSet = hasNodes ? new NodeSet(view, task) : null
  const isBound = isGlobal(service)
  const own = nodeSet?.nodes.get(task.nodeId)
  const nodes = nodeSet?.verdicts(task, nowMs, isBound && own ? [own] : undefined) ?? []
  const why = explainState(view, service, task, nowMs)
  if (nodeSet === null || isBound || !isWanted(task) || stateOf(task) < TaskState.TASK_ASSIGNED) return { why, nodes }
  const { node, reason } = nodeSet.choice(task, nowMs)
  const now =
    node === null
      ? reason.startsWith('volume ')
        ? `a new one would wait: ${reason}`
        : `there would be ${reason} for it now`
      : node.id === task.nodeId
        ? 'it would be placed there again'
        : `a new one would go to ${nameOf(node)} now`
  return { why: `${why}; ${now}`, nodes }
}

function explainState(view: View, service: Service, task: Task, nowMs: number): string {
  const state = stateOf(task)
  const error = task.status?.err ?? ''
  const node = nameOf(view.get('node', task.nodeId))
  if (!isWanted(task)) {
    const place = isGlobal(service) ? task.nodeId : String(task.slot)
    if (isHalted(service, place)) return 'stopped by hand, until it is started again'
    if (!isTerminal(task)) return `being stopped on ${node}`
    return `ended${node ? ` on ${node}` : ''}${error ? ` (${error})` : ''} and is not started again: ${policyOf(task)}`
  }
  if (isJob(service) && state === TaskState.TASK_COMPLETE) return `completed on ${node}`
  if (isTerminal(task)) return `ended on ${node}${error ? ` (${error})` : ''}; another one follows`
  if (state === TaskState.TASK_NEW) return error || 'waits for its addresses'
  if (state === TaskState.TASK_PENDING) return error || 'waits for the scheduler'
  if (task.blockedStop) return `runs on ${node}; ${task.blockedStop.cause}: ${task.blockedStop.remedy}`
  if (isUnready(task)) return `runs on ${node}, and is ${error}`
  if (isWanted(task) && isStartingUp(task)) return `runs on ${node}, but ${startupText(task)}`
  if (state === TaskState.TASK_RUNNING) return `runs on ${node}`
  const startMs = clusterMs(task.startAfter)
  if (task.predecessorId !== '' && startMs <= nowMs && state < TaskState.TASK_READY)
    return `on ${node}; pulling the image and creating the container, before the old task is stopped`
  const wait = task.desiredState === TaskState.TASK_READY ? dependencyWait(view, service, task, nowMs) : null
  if (wait && state === TaskState.TASK_READY)
    return `on ${node}; waits for ${wait.service.spec?.annotations?.name}, which is in its depends_on, for up to ${Math.ceil((wait.untilMs - nowMs) / 1000)} s`
  if (task.desiredState === TaskState.TASK_READY)
    return startMs > nowMs
      ? `on ${node}; starts in ${Math.ceil((startMs - nowMs) / 1000)} s, when the restart delay is over`
      : `on ${node}; starts when the one before it has stopped`
  return `on ${node}, not running yet: ${error || task.status?.message || 'no status from the node yet'}`
}

/** Describes how a task has ended, as in " on w1: task: non-zero exit (3)". */
function endingOf(view: View, task: Task): string {
  const node = nameOf(view.get('node', task.nodeId))
  return `${node ? ` on ${node}` : ''}: ${task.status?.err || 'exit status 0'}`
}

function policyOf(task: Task): string {
  if (hasFinalExit(task)) return 'its Compose file has restart: "no"'
  const restart = task.spec?.restart
  if (restart?.condition === RestartCondition.RESTART_NONE) return 'its restart condition is "none"'
  if (restart?.condition === RestartCondition.RESTART_ON_FAILURE && stateOf(task) === TaskState.TASK_COMPLETE)
    return 'its restart condition is "on-failure"'
  if (restart?.maxAttempts) return `${restart.maxAttempts} restart attempts are used up`
  return 'its service asks for no more'
}

interface NodesWithoutTask {
  readonly nodeSet: NodeSet
  /** A task as the service would make it. */
  readonly task: Task
  /** The numbers of the first filter that refuses a node, by node. The value is "" if no filter does. */
  readonly refused: ReadonlyMap<string, string>
}

/**
 * The nodes on which a global service has no task that is to run, except for those where it was stopped or has ended
 * for good.
 */
function nodesWithout(view: View, service: Service, places: ReadonlyMap<string, readonly Task[]>): NodesWithoutTask {
  const nodeSet = new NodeSet(view, null)
  const task = TaskType.create({
    serviceId: service.id,
    spec: service.spec?.task ?? null,
    endpoint: { spec: service.spec?.endpoint ?? null, ports: [], virtualIps: [] },
  })
  const refused = new Map<string, string>()
  for (const mirror of nodeSet.nodes.values()) {
    const { id } = mirror.node
    const tasks = places.get(id) ?? []
    if (tasks.some((t) => isWanted(t) || stateOf(t) === TaskState.TASK_COMPLETE) || isHalted(service, id)) continue
    const refusal = new Explanation(task).check(task, mirror)
    if (refusal !== null || tasks.length === 0) refused.set(id, refusal?.compare(task, mirror) ?? '')
  }
  return { nodeSet, task, refused }
}

function verdictsWithout(
  { nodeSet, task, refused }: NodesWithoutTask,
  service: Service,
  name: string,
  place: string | null,
  nowMs: number,
): TaskVerdict[] {
  return [...refused].flatMap(([id, numbers]) => {
    const mirror = nodeSet.nodes.get(id)!
    const hostname = nameOf(mirror.node)
    if (place !== null && place !== id && place.toLowerCase() !== hostname.toLowerCase()) return []
    const none = isJob(service) ? 'has none: it did not fit when the job began' : 'has none yet'
    return {
      taskId: '',
      exitedTaskId: '',
      name: `${name}.${hostname}`,
      state: TaskState.TASK_NEW,
      why: numbers === '' ? none : `has none: ${numbers}`,
      nodes: place === null ? [] : nodeSet.verdicts(task, nowMs, [mirror]),
    }
  })
}

function remarksOf(service: Service): string[] {
  const update = service.updateStatus
  const { spec } = service
  return [
    ...(service.halt?.untilUpdate ? ['its tasks had ended before its import, and its next update runs them'] : []),
    ...(service.halt?.untilDeploy ? ['created with --no-start, and the next `shoal deploy` starts it'] : []),
    ...(service.halt?.all && !service.halt.untilUpdate && !service.halt.untilDeploy
      ? ['stopped by hand, until it is started again']
      : []),
    ...(spec?.mode?.replicated && desiredReplicas(service) === 0 ? ['0 replicas are asked for'] : []),
    ...(spec?.schedule && service.jobStatus?.next
      ? [
          `runs by its schedule "${spec.schedule.cron}", next at ${rfc3339(millis(service.jobStatus.next)).slice(0, 19)}Z`,
        ]
      : []),
    ...(update?.message && update.state !== UpdateState.UPDATE_COMPLETED ? [update.message] : []),
    ...(usesIngress(service) && service.endpoint === null ? ['its published ports are not allocated yet'] : []),
    ...autoscaleRemarks(service),
  ]
}
