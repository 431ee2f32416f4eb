import { PressureKind as Kind, type Node, NodeState, type ResourcePressure } from '#proto'
import { humanDuration } from '../../common/duration.js'
import { printable } from '../../common/printable.js'
import { onHost, remedy, type SafeStep, step } from '../../common/rules/remedy.js'
import { PRESSURE_REPORTS_MAX } from '../../common/rules/usage.js'
import { binarySize } from '../../common/size.js'
import { hostnameOf } from '../objects/index.js'
import type { Problem, ProblemRule, Subject } from '../problems/contract.js'
import { problemKey, resourceShortage } from '../problems/problem-key.js'
import { composeName, projectOf } from '../problems/projects.js'
import type { ReadView } from '../store/index.js'

const NAME_LENGTH_MAX = 200
/** The flags that set a limit, of `service update` and of `update`. */
const LIMIT_FLAGS = {
  memory: [
    ['--limit-memory', 'SIZE'],
    ['--memory', 'SIZE', '--memory-swap', 'SIZE'],
  ],
  cpu: [
    ['--limit-cpu', 'N'],
    ['--cpus', 'N'],
  ],
  pids: [
    ['--limit-pids', 'N'],
    ['--pids-limit', 'N'],
  ],
} as const

/** The keys that set a limit in a Compose file. */
const COMPOSE_LIMITS = { cpu: 'cpus', pids: 'pids_limit' } as const

/** The shortages that nodes report. Those that one service causes form one incident, whose root is the earliest. */
export const pressureProblems: ProblemRule = (view) => {
  const problems = new Map<string, Problem>()
  /** By the name of a consumer: the key of its first problem. */
  const firstKeys = new Map<string, string>()
  for (const node of view.list('node')) {
    if (node.status?.state === NodeState.NODE_DOWN) continue
    const nodeMemory = problemKey({ kind: 'memory_pressure', subject: nodeSubject(node) })
    for (const pressure of node.description?.pressure.slice(0, PRESSURE_REPORTS_MAX) ?? []) {
      const consumer = consumerOf(view, node, pressure)
      const problem =
        consumer && (ofNode({ view, node }, consumer, pressure) ?? ofConsumer({ view, node }, consumer, pressure))
      if (!consumer || !problem || problems.has(problemKey(problem))) continue
      const first = firstKeys.get(consumer.id ?? consumer.name)
      if (!first) firstKeys.set(consumer.id ?? consumer.name, problemKey(problem))
      const isKilledByNode = pressure.kind === Kind.PRESSURE_OOM_KILL && !pressure.limit
      problems.set(problemKey(problem), {
        ...problem,
        reportedBy: node.id,
        causedBy: [...(isKilledByNode ? [nodeMemory] : []), ...(first ? [first] : [])],
        aliases:
          (problem.kind === 'memory_pressure' || pressure.wasKilled) && pressure.service
            ? [resourceShortage(consumer.name)]
            : [],
      })
    }
  }
  return [...problems.values()]
}

const nodeSubject = (node: Node): Subject => ({ type: 'node', name: hostnameOf(node), id: node.id })

/** Null for a service that has no task on the node. */
function consumerOf(view: ReadView, node: Node, { service, container }: ResourcePressure): Subject | null {
  const name = printable(container, NAME_LENGTH_MAX)
  if (!service) return { type: 'container', name, id: `${node.id}/${name}` }
  const stored = view.byName('service', service)
  if (!stored || !view.tasksOfNode(node.id).some((task) => task.serviceId === stored.id)) return null
  return { type: 'service', name: stored.spec?.annotations?.name ?? service }
}

/** The node that reports a shortage, in the cluster's state. */
interface Place {
  readonly view: ReadView
  readonly node: Node
}

/** The step that sets a limit. `lead` begins its text. */
function limitStep(
  lead: string,
  { view, node }: Place,
  { type, name }: Subject,
  resource: keyof typeof LIMIT_FLAGS,
): SafeStep {
  const service = type === 'service' ? view.byName('service', name) : null
  if (service && projectOf(service)) {
    const key = composeName(view, service)
    return resource === 'memory'
      ? step`${lead}: in the project's directory, run \`shoal protect --limit-memory ${key}=SIZE\`, and deploy again`
      : { text: `${lead}: set \`${COMPOSE_LIMITS[resource]}\` of ${key} in the Compose file, and deploy again` }
  }
  const [ofService, ofContainer] = LIMIT_FLAGS[resource]
  const host = hostnameOf(node)
  return type === 'service'
    ? step`${lead}: shoal service update ${ofService} ${name}`
    : onHost(host, step`${lead}: on ${host}, shoal update ${ofContainer} ${name}`)
}

const durationText = (seconds: number): string => humanDuration(Math.max(60, seconds) * 1000).toLowerCase()
const cpusText = (cpus: number): string => String(Number(cpus.toFixed(2)))

function ofNode(place: Place, consumer: Subject, pressure: ResourcePressure): Problem | null {
  const { node } = place
  const { kind, used, limit, growth, seconds } = pressure
  const subject = nodeSubject(node)
  const who = `${consumer.type} ${consumer.name}`
  switch (kind) {
    case Kind.PRESSURE_NODE_OOM:
    case Kind.PRESSURE_NODE_MEMORY: {
      const state =
        kind === Kind.PRESSURE_NODE_OOM
          ? 'ran out of memory, and processes were killed'
          : 'tasks stall for lack of memory'
      const usage = growth > 0 ? `grew by ${binarySize(growth)} within ${durationText(seconds)}, to` : 'uses the most,'
      return {
        kind: 'memory_pressure',
        subject,
        cause: `${state}: ${who} ${usage} ${binarySize(used)} of ${binarySize(limit)}`,
        ...remedy('add memory or a node', limitStep('or set a limit', place, consumer, 'memory')),
      }
    }
    case Kind.PRESSURE_NODE_PIDS:
      return {
        kind: 'pid_pressure',
        subject,
        cause: `is running out of process IDs: ${who} has ${used} of ${limit}`,
        ...remedy(limitStep('set a limit', place, consumer, 'pids')),
      }
    case Kind.PRESSURE_NODE_CPU:
      return {
        kind: 'cpu_pressure',
        subject,
        cause: `tasks keep waiting for a CPU: ${who} uses the most, ${cpusText(used)} of ${cpusText(limit)} CPUs`,
        ...remedy('add CPUs or a node', limitStep('or set a limit', place, consumer, 'cpu')),
      }
    case Kind.PRESSURE_NODE_IO:
      return {
        kind: 'io_pressure',
        subject,
        cause: `tasks keep waiting for the disk: ${who} reads and writes the most, ${binarySize(used)} a second`,
        remedy: `move ${consumer.name} to another node, or use a faster disk`,
      }
    default:
      return null
  }
}

function ofConsumer(place: Place, subject: Subject, pressure: ResourcePressure): Problem | null {
  const { node } = place
  const { kind, used, limit, seconds, wasKilled } = pressure
  const host = hostnameOf(node)
  const ownLimit = `its memory limit of ${binarySize(limit)}`
  const killReason = `${limit ? `by ${ownLimit}` : 'because the node was out of memory'} (OOMKilled)`
  const advice = remedy(
    'look for a memory leak',
    limitStep(`or ${limit ? 'raise the' : 'set a'} limit`, place, subject, 'memory'),
  )
  switch (kind) {
    case Kind.PRESSURE_OOM_KILL:
      return {
        kind: 'process_oom_killed',
        subject,
        cause: `a child process was killed on ${host} ${killReason}`,
        ...(limit ? advice : remedy(`add memory to ${host}, or limit the memory of the services there`)),
      }
    case Kind.PRESSURE_MEMORY_LIMIT:
      return { kind: 'memory_limit_reached', subject, cause: `stalls on ${host} at ${ownLimit}`, ...advice }
    case Kind.PRESSURE_MEMORY_GROWTH:
      return {
        kind: 'memory_growing',
        subject,
        cause: wasKilled
          ? `grew steadily on ${host} until it was killed ${killReason}`
          : `has grown steadily to ${binarySize(used)} on ${host}; at that rate it ${limit ? `reaches ${ownLimit}` : "uses up the node's memory"} in ${durationText(seconds)}`,
        ...advice,
      }
    case Kind.PRESSURE_PIDS_LIMIT:
      return {
        kind: 'pids_limit_reached',
        subject,
        cause: `failed to start processes on ${host} at its limit of ${limit} processes and threads`,
        ...remedy('look for a fork loop or a thread leak', limitStep('or raise the limit', place, subject, 'pids')),
      }
    default:
      return null
  }
}
