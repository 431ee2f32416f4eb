// Decides which services keep running in a cutover, and which start only when the stack opens (docs/internals/rehearsals.md, "Tasks"). Pure.
import { type DeploymentStep, MountType, type Rehearsal, type ServiceSpec, StepAction } from '#proto'
import { isCacheOrQueue, isSqlDatabase, REDIS, storeOfImage } from '../../../common/rules/data-stores.js'
import { relaxesCommits } from '../../../common/rules/store-settings.js'
import { runsOnce } from '../../objects/index.js'
import { isReachable, isStopped, type OrderedService, projectOrder, runsDataStore } from '../../project-policy/index.js'
import type { ReadView } from '../../store/index.js'
import { mountsOf } from '../projects/record.js'
import { isExpectedToComplete } from '../stacks/active-services.js'
import { nameOf } from '../stacks/steps.js'
import type { StackActivity } from './stop-requests.js'
import { namespaceOwners, planTunnels, type TunnelPlan } from './tunnels.js'

/** Matches the path of a database's configuration, which may relax its commits. */
const DATABASE_CONFIGURATION = /\.(conf|cnf)$|\/conf(\.d)?(\/|$)|\.(conf|cnf)\.d(\/|$)|^\/etc\/(mysql|postgresql)/

export interface CutoverInput {
  /** The stack's specifications after the deployment. */
  readonly specs: readonly ServiceSpec[]
  readonly steps: readonly DeploymentStep[]
  readonly activity: StackActivity
  /** Whether the project has the setting of `protect --rehearse`. */
  readonly hasSetting: boolean
}

type CutoverServices = TunnelPlan & Pick<Rehearsal, 'keptServices' | 'lateServices'>

/** Returns the services that keep running, those that start late, and the tunnels. All others stop, and start before the stack opens. */
export function planCutoverServices(view: ReadView, input: CutoverInput): CutoverServices {
  const candidates = input.specs.filter(
    (spec) =>
      !runsOnce(spec) &&
      !spec.schedule?.cron &&
      !isReachable({ spec }) &&
      !isExpectedToComplete(view, spec) &&
      !staysStopped(view, input, spec),
  )
  const kept = keptOf(input, candidates)
  const others = candidates.filter((spec) => !kept.includes(spec))
  const late = lateOf(input, others)
  const tunnels = planTunnels({ ...input, connections: input.activity.connections, lateServices: late })
  const isListed = (name: string): boolean => !tunnels.deferredServices.includes(name)
  return { ...tunnels, keptServices: kept.map(nameOf).filter(isListed), lateServices: late.filter(isListed) }
}

function staysStopped(view: ReadView, { steps }: CutoverInput, spec: ServiceSpec): boolean {
  const service = view.byName('service', nameOf(spec))
  if (!service) return spec.mode?.replicated?.replicas === 0
  return isStopped({ ...service, spec }) && !steps.some(({ name, starts }) => starts && name === nameOf(spec))
}

const orderedServices = ({ specs, steps }: CutoverInput): OrderedService[] =>
  specs.map((spec) => ({
    spec,
    dependsOn: steps.find(({ name }) => name === nameOf(spec))?.dependencies.map(({ name }) => name) ?? [],
  }))

/** Returns the unchanged services whose data a restore point has while they run, and those that have no data in it. */
function keptOf(input: CutoverInput, candidates: readonly ServiceSpec[]): ServiceSpec[] {
  const { specs, steps, activity } = input
  const hasDataStore = specs.some((spec) => runsDataStore({ spec }))
  const order = projectOrder(orderedServices(input))
  const connected = [...activity.connections.outbound, ...activity.connections.unknown]
  return candidates.filter((spec) => {
    const name = nameOf(spec)
    const isChanged = steps.some((step) => step.name === name && step.action !== StepAction.STEP_KEEP)
    // It would stay in the namespace of a task that has ended.
    if (isChanged || namespaceOwners(spec).length > 0) return false
    // A service with a data store's image may be only its client, such as a loop that makes dumps.
    if (runsRedis(spec) || hasDurableCommits(spec)) return !activity.nonListeningServices.includes(name)
    if (mountsOf(spec).some(({ type, source }) => type === MountType.VOLUME && source !== '')) return false
    if (isCacheOrQueue(spec.task?.container?.image)) return true
    return !hasDataStore && !connected.includes(name) && !order.get(name)!.isWorker
  })
}

/** Whether the service is a Redis, which has to save before a restore point is taken. */
export const runsRedis = (spec: ServiceSpec): boolean => storeOfImage(spec.task?.container?.image) === REDIS

/** Whether the service is an SQL database that writes each commit to its files before it acknowledges that. */
function hasDurableCommits(spec: ServiceSpec): boolean {
  const { image, command = [], args = [], env = [], configs = [] } = spec.task?.container ?? {}
  const paths = [...mountsOf(spec).map(({ target }) => target), ...configs.map(({ target }) => target?.name ?? '')]
  return (
    isSqlDatabase(image) &&
    !relaxesCommits([...command, ...args, ...env]) &&
    !paths.some((path) => DATABASE_CONFIGURATION.test(path))
  )
}

/** Returns the names of the background services and of those that do not listen, unless a service that starts earlier uses them. */
function lateOf(input: CutoverInput, candidates: readonly ServiceSpec[]): string[] {
  const { connections, listeningServices, nonListeningServices } = input.activity
  const called = [...connections.inbound, ...connections.unknown]
  const order = projectOrder(
    orderedServices(input).map((service) => {
      const name = nameOf(service.spec)
      // A service that does not run yet may be a server.
      return { ...service, listens: !nonListeningServices.includes(name), hasClients: called.includes(name) }
    }),
  )
  const hasServer = input.specs.some(
    (spec) => isReachable({ spec }) || (listeningServices.includes(nameOf(spec)) && !runsDataStore({ spec })),
  )
  // In a project without a server, a service that fetches nothing is the application itself, whose start needs the undo.
  const isIdle = (name: string): boolean =>
    nonListeningServices.includes(name) && !called.includes(name) && (hasServer || connections.outbound.includes(name))
  // Late services start together, so none of them can wait until another is healthy.
  const awaited = input.steps.flatMap(({ dependencies }) =>
    dependencies.flatMap(({ name, condition }) => (condition === 'service_started' ? [] : name)),
  )
  const late = new Set(
    candidates
      .filter((spec) => !runsDataStore({ spec }))
      .map(nameOf)
      .filter((name) => (order.get(name)!.isWorker || isIdle(name)) && !awaited.includes(name)),
  )
  const earlier = new Set(input.specs.filter((spec) => !late.has(nameOf(spec))))
  for (const spec of earlier)
    for (const name of [...order.get(nameOf(spec))!.uses, ...namespaceOwners(spec)])
      if (late.delete(name)) earlier.add(candidates.find((other) => nameOf(other) === name)!)
  return [...late]
}
