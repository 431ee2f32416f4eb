// What has to hold for tasks and updates after every commit.
import { type Mount, MountType, type Service, type Task, TaskState, UpdateOrder, UpdateState } from '#proto'
import {
  equal,
  isGlobal,
  isHalted,
  isInvalidNode,
  isJob,
  isRunning,
  isWanted,
  matchesConstraints,
  serviceConstraints,
  stateOf,
} from '../../../../src/manager/objects/index.js'
import type { StoreEvent } from '../../../../src/manager/store/index.js'
import { imageOf } from '../commands.js'
import type { Check, Workload } from '../contract.js'
import type { Simulation } from '../simulation.js'
import { TASK_FAULTS } from './faults.js'
import { isBadImage } from './releases.js'

const nameOf = (task: Task): string => `${task.serviceAnnotations?.name}.${task.slot}.${task.id.slice(0, 5)}`
const placeOf = (service: Service, task: Task): string => (isGlobal(service) ? task.nodeId : String(task.slot))

/** A check of each change of the store. */
export const eventCheck = (name: string, defects: (event: StoreEvent, sim: Simulation) => Iterable<string>): Check => ({
  name,
  start: (sim, fail) =>
    sim.onCommit(({ events }) => {
      for (const event of events) for (const defect of defects(event, sim)) fail(defect)
    }),
})

function* stateDefects({ kind, action, object, old }: StoreEvent, sim: Simulation): Iterable<string> {
  if (kind !== 'task' || !old) return
  if (object.desiredState < old.desiredState) yield `the desired state of ${nameOf(old)} went back`
  if (stateOf(object) < stateOf(old)) yield `the state of ${nameOf(old)} went back`
  if (old.nodeId !== '' && object.nodeId !== old.nodeId) yield `${nameOf(old)} changed its node`
  if (object.slot !== old.slot) yield `${nameOf(old)} changed its slot`
  const isOnNode = stateOf(old) >= TaskState.TASK_ASSIGNED && stateOf(old) <= TaskState.TASK_RUNNING
  if (action === 'remove' && isOnNode && sim.view().get('node', old.nodeId))
    yield `${nameOf(old)} was deleted while its node had it`
}

/** The services that have had a start-first order, or a task that an operator has had replaced. That outlasts the cause. */
class Overlaps {
  readonly startFirst = new Set<string>()
  readonly byHand = new Set<string>()
}

const isWritableVolume = ({ type, readonly }: Mount): boolean => type === MountType.VOLUME && !readonly

function* slotDefects({ kind, object, old }: StoreEvent, sim: Simulation): Iterable<string> {
  const { startFirst, byHand } = sim.state(Overlaps)
  if (
    kind === 'service' &&
    [object.spec?.update?.order, object.spec?.rollback?.order].includes(UpdateOrder.START_FIRST)
  )
    startFirst.add(object.id)
  if (kind !== 'task') return
  const view = sim.view()
  const service = view.get('service', object.serviceId)
  if (!service || isJob(service)) return
  if (object.replace !== null || object.move) byHand.add(service.id)
  if (object.verification?.startsFirst && object.spec?.container?.mounts.some(isWritableVolume))
    yield `${nameOf(object)} starts first although it can write to a volume`
  if (old?.desiredState === object.desiredState) return
  let count = 0
  let startsFirst = startFirst.has(service.id)
  for (const task of view.tasksOfService(service.id)) {
    if (!isWanted(task) || placeOf(service, task) !== placeOf(service, object)) continue
    if (isInvalidNode(view.get('node', task.nodeId)) && task.nodeId !== '') byHand.add(service.id)
    // A deploy chooses the order for its own tasks.
    startsFirst ||= task.verification?.startsFirst === true
    const predecessor = view.get('task', task.predecessorId)
    if (!predecessor || !isWanted(predecessor)) count++
    else if (task.desiredState !== TaskState.TASK_READY) yield `${nameOf(task)} may start beside its predecessor`
  }
  if (count > (byHand.has(service.id) ? 3 : startsFirst ? 2 : 1))
    yield `the slot of ${nameOf(object)} has ${count} wanted tasks`
}

/** By id: the true time at which the tasks of a node or service, or the users of a volume, last had a reason to stop. */
class Causes {
  readonly latestMs = new Map<string, number>()
}
/** How long the managers may take to act on one, in ms. Their commits can wait for a disk. */
const REACTION_MS = 180_000

function* stopDefects({ kind, object, old }: StoreEvent, sim: Simulation): Iterable<string> {
  const [causes, nowMs] = [sim.state(Causes).latestMs, sim.clock.now()]
  if (kind === 'node' && old && (isInvalidNode(old) || isInvalidNode(object))) causes.set(old.id, nowMs)
  if (
    kind === 'service' &&
    old &&
    !equal([old.spec, old.halt, old.autoscale], [object.spec, object.halt, object.autoscale])
  )
    causes.set(old.id, nowMs)
  if (kind === 'volume') causes.set(object.spec!.annotations!.name, nowMs)
  if (kind !== 'task' || !old || !isRunning(old) || isWanted(object)) return
  const view = sim.view()
  const service = view.get('service', old.serviceId)
  const container = sim.host(old.nodeId)?.containers.get(old.id)
  if (!service || service.pendingDelete || isJob(service) || !container?.isHealthy) return
  const place = placeOf(service, old)
  const hasCause =
    !equal(old.spec, service.spec!.task) ||
    isHalted(service, place) ||
    isInvalidNode(view.get('node', old.nodeId)) ||
    !matchesConstraints(serviceConstraints(service), view.get('node', old.nodeId)!) ||
    object.replace !== null ||
    object.move ||
    object.createdByMove ||
    view.tasksOfService(service.id).some((task) => isRunning(task) && placeOf(service, task) === place) ||
    [old.nodeId, service.id, ...container.mounts.keys()].some((id) => nowMs - (causes.get(id) ?? 0) < REACTION_MS)
  if (!hasCause) yield `${nameOf(old)} is healthy, and was stopped without a cause`
}

function* releaseDefects({ kind, object, old }: StoreEvent, sim: Simulation): Iterable<string> {
  if (kind !== 'service' || !old) return
  const { name } = object.spec!.annotations!
  const [image, stable] = [imageOf(old.spec), imageOf(object.stableSpec)]
  if (isBadImage(stable) && stable !== imageOf(old.stableSpec))
    yield `${stable} has become the stable release of ${name}`
  const { state, message = '' } = object.updateStatus ?? {}
  const isGivenUp =
    state === UpdateState.UPDATE_PAUSED || (state === UpdateState.ROLLBACK_STARTED && !/manual/.test(message))
  if (
    isGivenUp &&
    old.updateStatus?.state === UpdateState.UPDATE_UPDATING &&
    !isBadImage(image) &&
    !sim.hadFault(0, TASK_FAULTS)
  )
    yield `the update of ${name} to ${image} was given up: ${message}`
}

export const tasks: Workload = {
  actions: [],
  checks: [
    eventCheck('task-states', stateDefects),
    eventCheck('slots', slotDefects),
    eventCheck('stop-cause', stopDefects),
    eventCheck('releases', releaseDefects),
  ],
}
