import { Annotations, EndpointSpec, type ServiceSpec, TaskSpec } from '#proto'
import {
  CLUSTER_TASKS_MAX,
  PORTS_MAX,
  REPLICAS_MAX,
  refused,
  requestedTasks,
  SERVICE_TASK_BYTES_MAX,
} from '../objects/index.js'
import type { ReadView } from '../store/index.js'

const MIB = 1024 * 1024
const format = (n: number): string => n.toLocaleString('en-US')

/**
 * Refuses a specification that is past a limit of docs/reference/sizes.md, "Limits". A value that does not grow is
 * accepted, so a service that an earlier version has created above a limit can be updated and scaled down.
 *
 * @throws invalid `limitExceeded`
 */
export function checkServiceLimits(view: ReadView, spec: ServiceSpec, old: ServiceSpec | null): void {
  const check = (valueIn: (s: ServiceSpec) => number, limit: number, message: (value: number) => string): void => {
    const value = valueIn(spec)
    if (value > limit && value > (old === null ? 0 : valueIn(old)))
      throw refused('limitExceeded', message(value), { value, limit })
  }
  const tooMany = (what: string, limit: number, remedy: string) => (value: number) =>
    `${format(value)} ${what} are more than the limit of ${format(limit)} for one service: ${remedy}`
  const split = 'ask for fewer, or divide them among several services'
  check(requestedTasks, REPLICAS_MAX, tooMany(spec.mode?.replicated ? 'replicas' : 'completions', REPLICAS_MAX, split))
  check(
    (s) => s.mode?.replicatedJob?.maxConcurrent ?? 0,
    REPLICAS_MAX,
    tooMany('concurrent tasks', REPLICAS_MAX, split),
  )
  check(
    (s) => s.endpoint?.ports.length ?? 0,
    PORTS_MAX,
    tooMany('published ports', PORTS_MAX, 'publish a smaller range, or use the network "host"'),
  )
  check(
    (s) => requestedTasks(s) * taskBytes(s),
    SERVICE_TASK_BYTES_MAX,
    (value) =>
      `${format(requestedTasks(spec))} tasks with a specification of ${format(taskBytes(spec))} bytes take ` +
      `${format(Math.ceil(value / MIB))} MiB, more than the limit of ${SERVICE_TASK_BYTES_MAX / MIB} MiB for one ` +
      'service: ask for fewer tasks, or move large values into configs',
  )
  const others = view.requestedTasks() - Math.min(requestedTasks(old), REPLICAS_MAX)
  check(
    (s) => others + requestedTasks(s),
    CLUSTER_TASKS_MAX,
    (value) =>
      `the cluster would have ${format(value)} tasks, more than the limit of ${format(CLUSTER_TASKS_MAX)}: ` +
      `ask for fewer than ${format(requestedTasks(spec))}, or scale down or remove other services`,
  )
}

/** The size of what each task copies from its service. It has the ports twice: as specified and as allocated. */
const taskBytes = ({ task, annotations, endpoint }: ServiceSpec): number =>
  (task ? TaskSpec.encode(task).length : 0) +
  (annotations ? Annotations.encode(annotations).length : 0) +
  (endpoint ? 2 * EndpointSpec.encode(endpoint).length : 0)
