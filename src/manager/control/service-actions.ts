import { type Caller, Halt, type OperateRequest, type Service, ServiceAction, type Task, UpdateOrder } from '#proto'
import { type Clock, notFound, runInSlices, type Steps } from '../../common/index.js'
import {
  BATCH_TASKS,
  byCreation,
  constantHostname,
  isGlobal,
  isHalted,
  isWanted,
  jobTimeoutMs,
  lookUp,
  objectNotFound,
  refused,
} from '../objects/index.js'
import { replacementOrder } from '../orchestrator/index.js'
import { authorizeService } from '../stack-policy/index.js'
import type { ReadView, Store, Transaction } from '../store/index.js'

const VERBS = {
  [ServiceAction.SERVICE_RESTART]: 'restart',
  [ServiceAction.SERVICE_STOP]: 'stop',
  [ServiceAction.SERVICE_START]: 'start',
} as const

/**
 * Restarts, stops or starts a service or some of its tasks without changing its spec. This only writes desired state;
 * the orchestrator stops and creates tasks. `restarted`: returns the service as after a forced update.
 */
export async function applyServiceAction(
  { store, clock }: { readonly store: Store; readonly clock: Clock },
  request: OperateRequest & { readonly caller: Caller | null },
  restarted: (tx: Transaction, service: Service) => Service,
): Promise<void> {
  let isLarge = false
  await store.update((tx) => {
    const service = tx.get('service', request.serviceId)
    if (!service || service.pendingDelete) throw objectNotFound('service', request.serviceId)
    authorizeService(tx, request.caller, service.spec!, VERBS[request.action])
    isLarge = tx.countTasksOfService(service.id, BATCH_TASKS + 1) > BATCH_TASKS
    const tasks = tasksBySlot(
      service,
      isLarge ? namedTasks(tx, service, request.places) : tx.tasksOfService(service.id),
    )
    const places = new Set(request.places.map((p) => slotKeyOf(tx, service, tasks, p)))
    const name = service.spec?.annotations?.name ?? service.id
    if (places.size > 0 && service.halt?.all)
      throw refused(
        'serviceStopped',
        `service ${name} is stopped as a whole; start it with: shoal service start ${name}`,
      )
    const halted = new Set(service.halt?.places)
    switch (request.action) {
      case ServiceAction.SERVICE_STOP:
        for (const p of places) halted.add(p)
        tx.update('service', {
          ...service,
          // The history may lose the last task before the next start.
          hostname: service.hostname || constantHostname(tx, service),
          halt: Halt.create({ all: places.size === 0, places: [...halted] }),
        })
        return
      case ServiceAction.SERVICE_START:
        resumeSlots(tx, service, tasks, places, halted)
        return
      default:
        if (places.size === 0) {
          const free = resumeSlots(tx, service, tasks, places, halted)
          tx.update('service', restarted(tx, free))
          return
        }
        for (const p of places) {
          const running = (tasks.get(p) ?? []).filter(isWanted)
          if (isHalted(service, p) || running.length === 0) resumeSlots(tx, service, tasks, new Set([p]), halted)
          else for (const task of running) tx.update('task', { ...task, replace: replacementOrder(service) })
        }
    }
  })
  if (!isLarge || request.places.length > 0 || request.action === ServiceAction.SERVICE_STOP) return
  // The slots of a large service do not fit into one transaction.
  const ended = await runInSlices(endedSlots(store.view(), request.serviceId), { clock })
  for (let from = 0; from < ended.length; from += BATCH_TASKS) {
    await clock.sleep(0)
    const results = await store.batch(
      ended.slice(from, from + BATCH_TASKS).map(({ id }) => (tx: Transaction) => {
        const task = tx.get('task', id)
        if (task?.replace === null) tx.update('task', { ...task, replace: UpdateOrder.STOP_FIRST })
      }),
    )
    for (const error of results) if (error !== null) throw error
  }
}

const slotOf = (service: Service, task: Task): string => (isGlobal(service) ? task.nodeId : String(task.slot))

function tasksBySlot(service: Service, tasks: readonly Task[]): Map<string, Task[]> {
  return Map.groupBy(tasks, (task) => slotOf(service, task))
}

/** The tasks in the slots, or on the nodes, that a request names. */
const namedTasks = (view: ReadView, service: Service, references: readonly string[]): Task[] => [
  ...new Set(
    references.flatMap((reference) =>
      isGlobal(service)
        ? view.tasksOfNode(lookUp(view, 'node', reference).id).filter((t) => t.serviceId === service.id)
        : view.tasksOfSlot(service.id, Number(reference)),
    ),
  ),
]

/** The newest task of each slot in which no task is to run. */
function* endedSlots(view: ReadView, serviceId: string): Steps<Task[]> {
  const service = view.get('service', serviceId)
  if (service === null) return []
  const latest = new Map<string, Task>()
  for (const task of view.iterateTasksOfService(serviceId)) {
    const other = latest.get(slotOf(service, task))
    if (other === undefined || (!isWanted(other) && (isWanted(task) || byCreation(other, task) < 0)))
      latest.set(slotOf(service, task), task)
    yield
  }
  return [...latest.values()].filter((task) => !isWanted(task))
}

/** The orchestrator's key for the task's slot. */
function slotKeyOf(tx: Transaction, service: Service, tasks: ReadonlyMap<string, unknown>, reference: string): string {
  const place = isGlobal(service) ? lookUp(tx, 'node', reference).id : reference.replace(/^0+(?=\d)/, '')
  if (tasks.has(place) || service.halt?.places.includes(place)) return place
  const name = service.spec?.annotations?.name ?? service.id
  const known = [...tasks.keys()].sort((a, b) => Number(a) - Number(b))
  const count = tx.countTasksOfService(service.id, BATCH_TASKS + 1)
  const slots = count > BATCH_TASKS ? 'none in that slot' : known.slice(0, 20).join(', ') || 'none'
  const has = isGlobal(service) ? 'none on that node' : slots
  throw notFound('taskNotFound', `service ${name} has no task ${reference}; it has ${has}`, { service: service.id })
}

/** Lets these slots have tasks again; if none is given, all of them. */
function resumeSlots(
  tx: Transaction,
  service: Service,
  tasks: ReadonlyMap<string, readonly Task[]>,
  places: ReadonlySet<string>,
  halted: Set<string>,
): Service {
  for (const [place, those] of tasks) {
    if ((places.size > 0 && !places.has(place)) || those.some(isWanted)) continue
    // The restart policy may have given up on the slot.
    const last = [...those].sort(byCreation).at(-1)!
    if (last.replace === null) tx.update('task', { ...last, replace: UpdateOrder.STOP_FIRST })
  }
  for (const p of places.size > 0 ? places : [...halted]) halted.delete(p)
  // The time limit of a job that was stopped, or has exceeded it, counts from now.
  const { jobStatus: before } = service
  const resetsTimeout =
    before?.lastExecution && jobTimeoutMs(service.spec) !== null && (service.halt || before.timedOut)
  const jobStatus = resetsTimeout ? { ...before, lastExecution: tx.now, timedOut: false } : before
  const next = { ...service, jobStatus, halt: halted.size > 0 ? Halt.create({ places: [...halted] }) : null }
  tx.update('service', next)
  return tx.get('service', service.id) ?? next
}
