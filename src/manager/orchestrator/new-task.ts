import type { Cluster, Node, Service, Task, TaskSpec } from '#proto'
import { Annotations, Endpoint, Meta, TaskState, TaskStatus, Task as TaskType } from '#proto'
import type { Rng } from '../../common/index.js'
import {
  equal,
  isJob,
  joinsGateway,
  networksOf,
  PENDING_STATUS,
  stateOf,
  timestamp,
  usesGateway,
} from '../objects/index.js'
import { matchesConstraints } from '../placement/index.js'
import { endpointWithDefaults, withDefaults } from './spec-defaults.js'

const BASE_36 = '0123456789abcdefghijklmnopqrstuvwxyz'

/** Makes an object id from the given random numbers, so that a seeded simulation repeats the same ids. */
export function objectIdFrom(rng: Rng): string {
  let id = ''
  while (id.length < 25) id += BASE_36[Math.floor(rng.random() * 36)]
  return id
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
  readonly nowMs: number
  /** Without it, the task may start at once. */
  readonly startAfterMs?: number
  readonly predecessorId?: string
}): Task {
  const { service } = options
  const now = timestamp(options.nowMs)
  return TaskType.create({
    id: options.id,
    meta: Meta.create({ createdAt: now, updatedAt: now }),
    spec: service.spec?.task ?? null,
    specVersion: service.specVersion,
    serviceId: service.id,
    slot: options.slot,
    nodeId: options.nodeId,
    annotations: Annotations.create(),
    serviceAnnotations: service.spec?.annotations ?? Annotations.create(),
    status: TaskStatus.create({ timestamp: now, ...(needsAllocation(service) ? CREATED : PENDING_STATUS) }),
    desiredState: options.desiredState,
    endpoint: Endpoint.create({ spec: service.spec?.endpoint ?? null }),
    logDriver: service.spec?.task?.logDriver ?? options.cluster?.spec?.taskDefaultsLogDriver ?? null,
    jobIteration: isJob(service) ? { index: service.jobStatus?.jobIteration ?? 0 } : null,
    startAfter: options.startAfterMs === undefined ? null : timestamp(options.startAfterMs),
    predecessorId: options.predecessorId ?? '',
  })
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

/** From a task's specification to the service's specification that it was last compared with, and the result. */
const compared = new WeakMap<TaskSpec, { readonly to: TaskSpec; readonly isSame: boolean }>()

/**
 * Compares two specifications. Objects of the store never change, and a service's tasks are compared with one
 * specification again and again, so results are remembered.
 */
function isSameSpec(want: TaskSpec, have: TaskSpec): boolean {
  const known = compared.get(have)
  if (known?.to === want) return known.isSame
  const isSame = equal(withDefaults(want), withDefaults(have))
  compared.set(have, { to: want, isSame })
  return isSame
}

/**
 * Whether the task is not what the service's specification asks for now, so that it has to be replaced. It need not be
 * if its node already meets the changed constraints, or if it has its image and only the registry's credentials have
 * changed.
 */
export function isDirty(task: Task, service: Service, node: Node | null): boolean {
  if (task.specVersion && service.specVersion && task.specVersion.index === service.specVersion.index) return false
  const want = service.spec?.task ?? null
  const have = task.spec
  if (want === null || have === null) return want !== have
  const endpointWant = endpointWithDefaults(service.spec?.endpoint ?? null)
  if (task.endpoint !== null && !equal(endpointWithDefaults(task.endpoint.spec), endpointWant)) return true
  // The first domain adds a network.
  if (usesGateway(service) && !joinsGateway(task)) return true
  if (isSameSpec(want, have)) return false
  const state = stateOf(task)
  const hasImage = state >= TaskState.TASK_READY && state <= TaskState.TASK_RUNNING
  const withoutAuth = (spec: typeof want) =>
    hasImage && spec.container ? { ...spec, container: { ...spec.container, pullOptions: null } } : spec
  const left = withoutAuth(withDefaults(want))
  const right = withoutAuth(withDefaults(have))
  if (equal(left, right)) return false
  const onlyConstraints =
    equal({ ...left, placement: null }, { ...right, placement: null }) &&
    equal({ ...left.placement, constraints: [] }, { ...(have.placement ?? left.placement), constraints: [] })
  return !(onlyConstraints && node !== null && matchesConstraints(left.placement?.constraints ?? [], node))
}
