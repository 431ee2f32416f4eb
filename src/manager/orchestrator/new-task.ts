import type { Cluster, Service, Task, TaskSpec, Timestamp } from '#proto'
import { Annotations, Endpoint, Meta, TaskState, TaskStatus, Task as TaskType } from '#proto'
import type { Rng } from '../../common/index.js'
import { isEquivalent } from '../../common/rules/spec-normal-form.js'
import {
  addMs,
  clusterMs,
  failuresInRow,
  isAddressJob,
  isCrashLoop,
  isJob,
  isStable,
  monitorMsOf,
  NANOS_PER_MS,
  networksOf,
  PENDING_STATUS,
  recoveryMs,
  usesGateway,
  withHostname,
} from '../objects/index.js'

const BASE_36 = '0123456789abcdefghijklmnopqrstuvwxyz'

/** Makes an object id from the given random numbers, so that a seeded simulation repeats the same ids. */
export function objectIdFrom(rng: Rng): string {
  // A joined string is flat in V8, so it is compared faster than a concatenated one.
  return Array.from({ length: 25 }, () => BASE_36[Math.floor(rng.random() * 36)]).join('')
}

const CREATED = { state: TaskState.TASK_NEW, message: 'created' } as const

/** Whether the service's tasks need the allocator. If not, they go straight to the scheduler. */
const needsAllocation = ({ spec }: Service): boolean =>
  networksOf(spec).length > 0 || !!spec?.endpoint?.ports.length || usesGateway({ spec })

/**
 * Makes a task of a service in its first state, from the service's present specification. For global modes `slot` is 0
 * and `nodeId` is set.
 */
export function newTask(options: {
  readonly id: string
  readonly service: Service
  readonly cluster: Cluster | null
  readonly slot: number
  readonly nodeId: string
  readonly desiredState: TaskState
  readonly now: Timestamp
  /** The earliest start, in cluster time. Without it, the task may start at once. */
  readonly startAfterMs?: number
  readonly predecessorId?: string
  readonly awaitsDependencies?: boolean
  /** The task of the same specification that it replaces. */
  readonly restarts?: Task | undefined
  /** The result of `constantHostname`. */
  readonly hostname?: string
}): Task {
  const { service, now, restarts } = options
  const spec = taskSpecOf(service)
  return TaskType.create({
    id: options.id,
    meta: Meta.create({ createdAt: now, updatedAt: now }),
    spec: spec && options.hostname ? withHostname(spec, options.hostname, service) : spec,
    specVersion: service.specVersion,
    serviceId: service.id,
    quotaConstraints: service.quotaConstraints,
    slot: options.slot,
    nodeId: options.nodeId,
    annotations: Annotations.create(),
    serviceAnnotations: service.spec?.annotations ?? Annotations.create(),
    status: TaskStatus.create({ timestamp: now, ...(needsAllocation(service) ? CREATED : PENDING_STATUS) }),
    desiredState: options.desiredState,
    endpoint: Endpoint.create({ spec: service.spec?.endpoint ?? null }),
    logDriver: service.spec?.task?.logDriver ?? options.cluster?.spec?.taskDefaultsLogDriver ?? null,
    jobIteration: isJob(service) ? { index: service.jobStatus?.jobIteration ?? 0 } : null,
    startAfter: options.startAfterMs === undefined ? null : addMs(now, options.startAfterMs - clusterMs(now)),
    predecessorId: options.predecessorId ?? '',
    awaitsDependencies: options.awaitsDependencies ?? false,
    earlierFailures: restarts ? failuresInRow(restarts) : 0,
    monitor: Math.round(Math.max(monitorMsOf(service), restarts ? recoveryMs(restarts) : 0) * NANOS_PER_MS),
  })
}

/** Returns the service's task specification, with the variables of an address job's present run. */
function taskSpecOf({ spec, jobStatus }: Service): TaskSpec | null {
  const task = spec?.task ?? null
  if (!task?.container || !jobStatus || !isAddressJob({ spec })) return task
  return { ...task, container: { ...task.container, env: [...task.container.env, ...jobStatus.env] } }
}

/** The service with the specification that the task was made from, as far as tasks depend on it. */
export function asOfTask(service: Service, task: Task): Service {
  const spec = service.spec && {
    ...service.spec,
    task: task.spec,
    annotations: task.serviceAnnotations,
    endpoint: task.endpoint?.spec ?? null,
  }
  return { ...service, spec, specVersion: task.specVersion }
}

/**
 * Returns the task with its predecessor's monitor period, if a forced update replaces one in a crash loop. Such an
 * update does not end the loop: its task has to last as long as the one before it had to (`recoveryMs`).
 */
export function withRecoveryOf(previous: Task | undefined, task: Task): Task {
  if (!previous || !isCrashLoop(previous.earlierFailures) || isStable(previous)) return task
  const { monitor, earlierFailures, spec } = previous
  const forceUpdate = task.spec?.forceUpdate
  const isForced = spec?.forceUpdate !== forceUpdate && isEquivalent({ ...spec, forceUpdate }, task.spec)
  return isForced && (monitor ?? 0) > (task.monitor ?? 0) ? { ...task, monitor, earlierFailures } : task
}
