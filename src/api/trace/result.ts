// Compares what a node has found for `shoal service trace` with what the store expects. Pure.
import { DataPathMode, type Service, type Task, TaskState } from '#proto'
import {
  type DnsAnswerJson,
  type NetworkTraceJson,
  type ProbeResponseJson,
  type ProbeResult,
  type TaskTraceJson,
  TRACED_TASKS_MAX,
  type TraceProblemJson,
} from '../../common/api/service-trace.js'
import { hostnameOf, isWanted, type ReadView, specName, stateOf } from '../../manager/index.js'
import { isEncrypted, segmentOf, segmentsOf } from '../../overlay/index.js'
import { stateName } from '../convert/task.js'
import { addressOf, type NetworkPlan, nodeNameOf, probedTasks, type Source } from './plan.js'

export interface Probed {
  readonly source: Source
  readonly response: ProbeResponseJson
}

const DOCTOR = 'see shoal network doctor'
/** How many names a problem lists. */
const NAMES_MAX = 5

export function listed(names: readonly string[]): string {
  const more = names.length > NAMES_MAX ? ` and ${names.length - NAMES_MAX} more` : ''
  return `${names.slice(0, NAMES_MAX).join(', ')}${more}`
}

/** `web.2`, `web.HOSTNAME` for a global service, or the short id of a standalone container. */
function nameOf(view: ReadView, task: Task): string {
  if (task.spec?.attachment) return task.spec.attachment.containerId.slice(0, 12)
  const place = task.oneOff ? task.id : task.slot || nodeNameOf(view, task)
  return `${task.serviceAnnotations?.name ?? ''}.${place}`
}

/** @param probed null if no node has sent the probes */
export function networkTrace(view: ReadView, plan: NetworkPlan, probed: Probed | null): NetworkTraceJson {
  const { network, virtualIp } = plan
  const { source, response } = probed ?? {}
  const segments = segmentsOf(network)
  const answered = new Set(response?.Answered)
  const resultOf = (address: string): ProbeResult => (!response ? 'skipped' : answered.has(address) ? 'ok' : 'failed')
  const targets = new Set(probedTasks(plan))
  // Clients still get to a task that is to be shut down, if its node is down and no other task runs.
  const inUse = new Set([...(response?.Backends ?? []), ...(response?.DNS ?? []).flatMap((a) => a.Addresses ?? [])])
  const tasks = plan.tasks.filter((task) => isWanted(task) || inUse.has(addressOf(task, network)))
  return {
    Name: specName(network.spec),
    Ingress: network.spec?.ingress ?? false,
    Encrypted: isEncrypted(network) || view.cluster()?.dataPath?.mode === DataPathMode.DATA_PATH_WIREGUARD,
    VNIs: segments.map((segment) => segment.vni),
    From: source
      ? {
          Node: hostnameOf(source.node),
          ...(source.task && { Container: nameOf(view, source.task), Address: addressOf(source.task, network) }),
        }
      : null,
    DNS: response?.DNS ?? [],
    VirtualIP: virtualIp
      ? { Address: virtualIp, Backends: response?.Backends ?? null, Probe: resultOf(virtualIp) }
      : null,
    Tasks: tasks.slice(0, TRACED_TASKS_MAX).map((task): TaskTraceJson => {
      const address = addressOf(task, network)
      return {
        ID: task.id,
        Name: nameOf(view, task),
        State: stateName(stateOf(task)),
        Address: address,
        Node: nodeNameOf(view, task),
        VNI: segmentOf(segments, address)?.vni ?? null,
        VTEP: response?.VTEPs[address] ?? '',
        Probe: targets.has(task) ? resultOf(address) : 'skipped',
      }
    }),
  }
}

/** Why the service has tasks that no probe can reach on any network, or none at all. */
export function taskProblems(view: ReadView, service: Service, tasks: readonly Task[]): TraceProblemJson[] {
  const name = specName(service.spec)
  const wanted = tasks.filter(isWanted)
  const waiting = wanted.filter((task) => stateOf(task) !== TaskState.TASK_RUNNING).map((task) => nameOf(view, task))
  const problem = (Cause: string) => [{ Network: '', Cause, Remedy: `see shoal service explain ${name}` }]
  if (wanted.length === 0) return problem(`service ${name} has no running task`)
  return waiting.length > 0 ? problem(`not running: ${listed(waiting)}`) : []
}

/** Where the path from the source to the tasks ends early. */
export function pathProblems(service: Service, plan: NetworkPlan, trace: NetworkTraceJson): TraceProblemJson[] {
  if (!trace.From) return []
  const name = specName(service.spec)
  const running = trace.Tasks.filter((task) => task.Probe !== 'skipped')
  const known = new Set([plan.virtualIp, ...plan.tasks.map((task) => addressOf(task, plan.network))])
  const from = trace.From.Address
  const isFromOwnTask = from !== undefined && known.has(from)
  const found: [cause: string, remedy: string][] = []

  /** Checks a list of addresses that should be those of the running tasks. */
  const compare = (what: string, addresses: readonly string[], { isComplete = true, isShared = false } = {}): void => {
    const missing = running.filter((task) => isComplete && !addresses.includes(task.Address))
    const foreign = addresses.filter((address) => !isShared && !known.has(address))
    const remedy = `a task gets no traffic while it is not ready or its node misses heartbeats; otherwise ${DOCTOR}`
    if (missing.length > 0) found.push([`${what} lacks ${listed(missing.map((task) => task.Name))}`, remedy])
    if (foreign.length > 0) found.push([`${what} has ${listed(foreign)}, which no task of ${name} has`, DOCTOR])
  }
  const checkName = ({ Name, Addresses, Truncated }: DnsAnswerJson): void => {
    // Several services may have one alias.
    const isShared = Name !== name && Name !== `tasks.${name}`
    // For a project's only task, and for one whose health check uses them, the service's names are its own.
    if (isFromOwnTask && Name !== `tasks.${name}` && Addresses?.join() === from) return
    if (!Addresses) found.push([`DNS does not answer the query for ${Name}`, DOCTOR])
    else if (plan.virtualIp === '' || Name === `tasks.${name}`)
      compare(`the DNS answer for ${Name}`, Addresses, { isComplete: !Truncated, isShared })
    else if (!Addresses.includes(plan.virtualIp))
      found.push([`${Name} resolves to ${listed(Addresses) || 'nothing'}, and not to ${plan.virtualIp}`, DOCTOR])
  }

  trace.DNS.forEach(checkName)
  const { VirtualIP: virtual } = trace
  if (virtual) compare(`virtual IP ${virtual.Address}`, virtual.Backends ?? [])
  const failed = running.filter((task) => task.Probe === 'failed')
  for (const [node, tasks] of Map.groupBy(failed, (task) => task.Node))
    found.push([`no reply from ${listed(tasks.map((task) => task.Name))} on ${node}`, DOCTOR])
  // The probe of the virtual IP goes to one of the tasks, so it adds nothing if a task has failed.
  if (virtual?.Probe === 'failed' && running.length > 0 && failed.length === 0)
    found.push([`no reply through virtual IP ${virtual.Address}`, DOCTOR])
  return found.map(([Cause, Remedy]) => ({ Network: trace.Name, Cause, Remedy }))
}
