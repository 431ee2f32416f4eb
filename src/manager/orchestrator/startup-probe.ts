// What a new task of a project is expected to do at its start (common/rules/startup.ts). Pure.
import { DeploymentState, PortRequirement, type Service, StartupProbe, StartupWait, type Task } from '#proto'
import { isOfProject } from '../../common/rules/listening.js'
import { nameInCopy } from '../../common/rules/sealed-copy.js'
import { EPHEMERAL_PORT_MIN } from '../../common/rules/startup.js'
import { equal, isJob, isReady, joinsGateway, specName, stackOf } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { isPhaseRunning, lateServicesOf, ownerOfCopy } from '../project-policy/index.js'
import { failingRoutesOf } from '../releases/index.js'

type ProbeView = Pick<ReadView, 'get' | 'list' | 'tasksOfService'>

/** Returns the probe of a task that follows `previous`. */
export function startupProbeAfter(view: ProbeView, service: Service, previous: Task | undefined): StartupProbe | null {
  if (!isOfProject(service.spec?.task) || isJob(service)) return null
  const inherited = inheritedProbe(view, service, previous)
  const required = rehearsedPorts(view, service, inherited?.ports ?? [])
  if (required) return StartupProbe.create({ ...inherited, ...required })
  const ports = inherited?.ports.filter((port) => port < EPHEMERAL_PORT_MIN) ?? []
  return inherited && { ...inherited, ports, portRequirement: PortRequirement.PORTS_OPTIONAL }
}

/** Returns the ports that a rehearsed deploy requires of a service's new tasks, on its copy or in production; otherwise null. */
function rehearsedPorts(
  view: ProbeView,
  { spec }: Service,
  inherited: readonly number[],
): Pick<StartupProbe, 'ports' | 'portRequirement'> | null {
  const [stack, name] = [stackOf(spec), specName(spec)]
  const { PORTS_ANY, PORTS_PREFERRED, PORTS_OF_DOMAIN } = PortRequirement
  const onCopy = ownerOfCopy(view, { stack })?.project?.rehearsal?.copyPorts.find(({ service }) => service === name)
  if (onCopy?.ports.length)
    return { ports: onCopy.ports, portRequirement: onCopy.hasDomain ? PORTS_OF_DOMAIN : PORTS_PREFERRED }
  const deployment = view
    .list('deployment')
    .find((other) => other.stack === stack && other.state === DeploymentState.DEPLOYMENT_RUNNING)
  const { probes, copyObstacle } = deployment?.project?.rehearsal ?? {}
  const ports = probes?.ports.find(({ service }) => service === name)?.ports
  if (!deployment || !ports || lateServicesOf(deployment).includes(name)) return null
  // A task that is created before the update is of the present revision, which may have other ports.
  const isUpdating = isPhaseRunning(deployment, 'services') || isPhaseRunning(deployment, 'check')
  if (!isUpdating && !ports.every((port) => inherited.includes(port))) return null
  // Without a copy, nothing has shown whether the release has changed its ports.
  return { ports, portRequirement: copyObstacle ? PORTS_ANY : PORTS_PREFERRED }
}

/** Returns what the predecessor did. One that has not finished its start passes on its own probe. */
function inheritedProbe(view: ProbeView, service: Service, previous: Task | undefined): StartupProbe | null {
  if (!previous) return isHealthyInSource(view, service) ? StartupProbe.create({ wasHealthy: true }) : null
  const startup = previous.status?.startup
  const hasSameData = equal(writableSources(previous.spec), writableSources(service.spec!.task))
  if (startup?.wait !== StartupWait.STARTUP_DONE)
    return (
      previous.startupProbe && { ...previous.startupProbe, wasHealthy: previous.startupProbe.wasHealthy && hasSameData }
    )
  // The status is from the task's start. The gateways know whether the site has failed since.
  const hasFailed =
    startup.rootStatus !== null && failingRoutesOf(view, service).some(({ hasLongHold }) => !hasLongHold)
  // Without a domain, the task has no status of "/". The deploy that adds one has put it into the task's probe.
  const rootStatus = joinsGateway(previous) ? startup.rootStatus : (previous.startupProbe?.rootStatus ?? null)
  return StartupProbe.create({
    ports: startup.ports,
    rootStatus: hasFailed ? null : rootStatus,
    wasHealthy: startup.hasHealthCheck && hasSameData,
  })
}

/** Whether a service of a copy has passed its health check in the stack whose data the copy has. */
function isHealthyInSource(view: ProbeView, { spec }: Service): boolean {
  const stack = stackOf(spec)
  const { source = '', dataMs = 0 } = view.get('projectRecord', stack)?.copy ?? {}
  if (dataMs === 0) return false
  const original = view
    .list('service')
    .find(
      (other) =>
        stackOf(other.spec) === source && nameInCopy(specName(other.spec), { source, stack }) === specName(spec),
    )
  return view.tasksOfService(original?.id ?? '').some((task) => isReady(task) && task.status!.startup?.hasHealthCheck)
}

const writableSources = (spec: Task['spec']): string[] =>
  (spec?.container?.mounts ?? []).flatMap(({ source, readonly }) => (readonly ? [] : source)).sort()
