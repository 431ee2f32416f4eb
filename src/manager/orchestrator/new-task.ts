import type { Cluster, Node, Service, Task, TaskSpec } from '#proto'
import { Annotations, Endpoint, Meta, TaskState, TaskStatus, Task as TaskType } from '#proto'
import type { Rng } from '../../common/index.js'
import { isEquivalent } from '../../common/spec-normal-form.js'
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
import { matchesConstraints, matchesPlatforms } from '../placement/index.js'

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
 * Compares two specifications, apart from the registry's credentials and the choice of nodes. Objects of the store never
 * change, and a service's tasks are compared with one specification again and again, so results are remembered.
 */
function isSameSpec(want: TaskSpec, have: TaskSpec): boolean {
  const known = compared.get(have)
  if (known?.to === want) return known.isSame
  const comparedPart = ({ container, placement, ...rest }: TaskSpec): object => ({
    ...rest,
    container: { ...container, pullOptions: null },
    placement: { ...placement, constraints: [], platforms: [] },
  })
  const isSame = isSamePart(comparedPart(want), comparedPart(have))
  compared.set(have, { to: want, isSame })
  return isSame
}

const isSamePart = (a: object | null = null, b: object | null = null): boolean => equal(a, b) || isEquivalent(a, b)

/**
 * Whether the task is not what the service's specification asks for now, so that it has to be replaced. It need not be
 * if its node already meets the changed constraints and platforms, or if it has its image and only the registry's
 * credentials have changed.
 */
export function isDirty(task: Task, service: Service, node: Node | null): boolean {
  if (task.specVersion && service.specVersion && task.specVersion.index === service.specVersion.index) return false
  const want = service.spec?.task ?? null
  const have = task.spec
  if (want === null || have === null) return want !== have
  if (task.endpoint !== null && !isSamePart(task.endpoint.spec, service.spec?.endpoint)) return true
  // The first domain adds a network.
  if (usesGateway(service) && !joinsGateway(task)) return true
  if (!isSameSpec(want, have)) return true
  const state = stateOf(task)
  const hasImage = state >= TaskState.TASK_READY && state <= TaskState.TASK_RUNNING
  if (!hasImage && !isSamePart(want.container?.pullOptions, have.container?.pullOptions)) return true
  if (isSamePart(want.placement, have.placement)) return false
  const { constraints = [], platforms = [] } = want.placement ?? {}
  return !(node !== null && matchesConstraints(constraints, node) && matchesPlatforms(platforms, node))
}
