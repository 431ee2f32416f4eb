// The order in which a project's running tasks stop (docs/reference/projects.md, "Stop order"). Pure.
import { MountType, type ProjectManifest, type ProjectRecord, type Service, type ServiceSpec, type Task } from '#proto'
import { isProjectService } from '../objects/one-off.js'
import { isDeploying, stackOf } from '../objects/stack.js'
import type { ReadView } from '../objects/store-contract.js'
import { isLostNode } from '../objects/task.js'
import { isReachable, type OrderedService, type ProjectOrder, projectOrder, runsDataStore } from './project-order.js'

type View = Pick<ReadView, 'get' | 'list'>

const NO_ORDER: ProjectOrder = new Map()

/** The order that was last computed for a record, with the objects that it follows from. Those never change. */
const computed = new WeakMap<ProjectRecord, { readonly inputs: readonly unknown[]; readonly order: ProjectOrder }>()

/** Returns the order of the services that a project has now. It is empty for any other stack. */
export function runningOrder(view: View, stack: string): ProjectOrder {
  const record = view.get('projectRecord', stack)
  if (!record) return NO_ORDER
  const specs = view.list('service').flatMap((service) => (isProjectService(service, stack) ? service.spec! : []))
  const rehearsal = view.list('deployment').find((d) => d.stack === stack && isDeploying(d))?.project?.rehearsal
  const inputs = [rehearsal, ...specs]
  const known = computed.get(record)
  if (known?.inputs.length === inputs.length && known.inputs.every((input, i) => input === inputs[i]))
    return known.order
  const services = specs.map((spec): OrderedService => {
    const name = spec.annotations!.name
    const declared = { spec, dependsOn: dependencyNames(record.manifest, name) }
    if (!rehearsal?.preparation) return declared
    const { listeningServices, nonListeningServices, inboundServices, outboundServices } = rehearsal.preparation
    const listens = listeningServices.includes(name)
    const isTunnel = [...rehearsal.deferredServices, ...rehearsal.outboundServices, ...outboundServices].includes(name)
    const hasClients = inboundServices.includes(name)
    return { ...declared, isTunnel, hasClients, ...((listens || nonListeningServices.includes(name)) && { listens }) }
  })
  const order = projectOrder(services)
  computed.set(record, { inputs, order })
  return order
}

const dependencyNames = (manifest: ProjectManifest | null, name: string): string[] =>
  manifest?.services.find(({ service }) => service === name)?.dependsOn.map(({ service }) => service) ?? []

/** Whether the service is a background service of a project, such as a queue worker. Jobs count as such. */
export const isWorker = (view: View, { spec }: Service): boolean =>
  runningOrder(view, stackOf(spec)).get(spec?.annotations?.name ?? '')?.isWorker ?? false

/** Whether the service keeps data for other services: it is a known data store, or writes a volume and has no clients outside. */
export const keepsData = (spec: ServiceSpec): boolean =>
  runsDataStore({ spec }) ||
  (!isReachable({ spec }) &&
    (spec.task?.container?.mounts ?? []).some(({ type, readonly }) => type === MountType.VOLUME && !readonly))

/** Whether the task's node is in contact with the managers. */
export function canReportEnd(view: Pick<View, 'get'>, { nodeId }: Task): boolean {
  const node = view.get('node', nodeId)
  return !isLostNode(node) && !node?.status?.unresponsive
}

/**
 * Returns those of an operation's tasks whose stop is due. In a project, background services and one-off tasks stop first, and
 * then each service after those that use it. A task on a node that does not answer delays no other.
 *
 * @param tasks all tasks that the operation stops, and that have not ended
 */
export function tasksDueToStop(view: View, tasks: readonly Task[]): Task[] {
  const isAwaited = (task: Task): boolean => canReportEnd(view, task)
  const stackOfTask = (task: Task): string => stackOf({ annotations: task.serviceAnnotations })
  const nameOf = (task: Task): string => task.serviceAnnotations?.name ?? ''
  return [...new Set(tasks.map(stackOfTask))].flatMap((stack) => {
    const order = runningOrder(view, stack)
    const own = tasks.filter((task) => stackOfTask(task) === stack)
    const isFirst = (task: Task): boolean => task.oneOff !== null || (order.get(nameOf(task))?.isWorker ?? false)
    const awaited = own.filter(isAwaited)
    const hasFirst = awaited.some(isFirst)
    const used = new Set([...new Set(awaited.map(nameOf))].flatMap((name) => [...(order.get(name)?.uses ?? [])]))
    return own.filter(
      (task) => !order.has(nameOf(task)) || isFirst(task) || !isAwaited(task) || !(hasFirst || used.has(nameOf(task))),
    )
  })
}
