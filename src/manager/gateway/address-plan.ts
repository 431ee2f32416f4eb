// Decides when an address job runs, and records its results (docs/internals/gateway.md, "Address jobs"). Pure.
import { AddressJobStatus, JobStatus, type Service, type Task, TaskState, type Timestamp } from '#proto'
import { isIpv4, isV6 } from '../../common/ip.js'
import { printable } from '../../common/printable.js'
import { addressTtlMs } from '../../common/rules/address-job.js'
import {
  awaitsAddresses,
  byCreation,
  clusterMs,
  createdMs,
  equal,
  errorOf,
  hasFailedByItself,
  holdsNode,
  isLostNode,
  isOfEarlierRun,
  isUnschedulable,
  jobTimeoutMs,
  stateOf,
} from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import { chooseAddresses } from './address-set.js'
import { ADDRESS_ERROR_CHARS_MAX, ADDRESS_REFRESH, ADDRESS_RUN_TIMEOUT_MS } from './options.js'

export interface AddressPlan {
  readonly addressJob: AddressJobStatus
  readonly jobStatus: JobStatus
  /** When to plan again if nothing changes, in cluster time; Infinity for never. */
  readonly wakeAtMs: number
}

/** Returns the next state of an address job. The orchestrator runs the iteration in `jobStatus`, and restarts its task. */
export function planAddressJob(view: ReadView, service: Service, now: Timestamp): AddressPlan {
  const nowMs = Math.floor(clusterMs(now))
  const stored = service.addressJob ?? AddressJobStatus.create()
  const tasks = view.tasksOfService(service.id)
  const staleTasks = tasks.filter((task) => isStale(view, stored, task))
  const staleTaskIds = staleTasks.map(({ id }) => id).sort()
  // A stale task that has ended may have overwritten the result of any later run.
  const isResultUnknown = !equal(staleTaskIds, stored.staleTaskIds)
  const isNew = awaitsAddresses(service)
  let status: AddressJobStatus = { ...stored, staleTaskIds }
  if (isResultUnknown) status.gateways = status.gateways.map((gateway) => ({ ...gateway, expiresMs: 0 }))
  else if (!isNew && status.succeededMs === 0) status = withResult(status, service, tasks, nowMs)

  const chosen = chooseAddresses(view, status.gateways, nowMs)
  const addresses = chosen.addresses.length > 0 ? chosen.addresses : status.addresses
  status = { ...status, gateways: chosen.gateways, addresses }

  let jobStatus = service.jobStatus ?? JobStatus.create()
  const dueMs =
    status.succeededMs === 0
      ? runDeadlineMs(service)
      : Math.min(refreshMs(status, staleTasks), republishMs(view, status))
  const needsRun = isNew || isResultUnknown || nowMs >= dueMs || !equal(addresses, stored.addresses)
  if (needsRun && addresses.length > 0) {
    // A client that has created or updated the service waits for the iteration that this began.
    const jobIteration = jobStatus.jobIteration + (isNew ? 0 : 1)
    jobStatus = JobStatus.create({ jobIteration, lastExecution: now, env: environment(addresses, ttlMsOf(service)) })
    status.succeededMs = 0
  } else if (status.succeededMs > 0) status = withExpiry(status)
  const wakeAtMs = Math.min(...[dueMs, ...chosen.deadlinesMs].filter((ms) => ms > nowMs))
  return { addressJob: status, jobStatus, wakeAtMs }
}

/** Returns the TTL of an address job, in ms. */
export const ttlMsOf = ({ spec }: Service): number => addressTtlMs(spec?.annotations?.labels) ?? 0

/** Whether the task may still run on a node that stopped responding, where no manager could stop it. */
function isStale(view: ReadView, status: AddressJobStatus, task: Task): boolean {
  const node = view.get('node', task.nodeId)
  return holdsNode(task) && (status.staleTaskIds.includes(task.id) || isLostNode(node) || !!node?.status?.unresponsive)
}

/** Records that the present run has succeeded, or why it has not. */
function withResult(
  status: AddressJobStatus,
  service: Service,
  tasks: readonly Task[],
  nowMs: number,
): AddressJobStatus {
  const current = tasks.filter((task) => !isOfEarlierRun(task, service)).sort(byCreation)
  if (current.some((task) => stateOf(task) === TaskState.TASK_COMPLETE)) {
    const ttlMs = ttlMsOf(service)
    return {
      ...status,
      succeededMs: nowMs,
      error: '',
      publishedAddresses: status.addresses,
      publishedTtlMs: ttlMs,
      cachedUntilMs: Math.max(status.cachedUntilMs, nowMs + Math.max(ttlMs, status.publishedTtlMs)),
    }
  }
  const failed = current.findLast((task) => hasFailedByItself(task) || isUnschedulable(task))
  if (failed) return { ...status, error: printable(errorOf(failed) || 'its task failed', ADDRESS_ERROR_CHARS_MAX) }
  return nowMs >= runDeadlineMs(service) ? { ...status, error: 'its run timed out' } : status
}

/** Records when clients stop using the gateways that a successful run has left out. */
const withExpiry = (status: AddressJobStatus): AddressJobStatus => ({
  ...status,
  gateways: status.gateways.map((gateway) =>
    gateway.isIncluded || gateway.expiresMs > 0 ? gateway : { ...gateway, expiresMs: status.cachedUntilMs },
  ),
})

const runDeadlineMs = ({ spec, jobStatus }: Service): number =>
  clusterMs(jobStatus?.lastExecution) + (jobTimeoutMs(spec) ?? ADDRESS_RUN_TIMEOUT_MS)

/** Returns when a successful run is repeated. With a stale task, the interval is that task's age, so it doubles. */
function refreshMs({ succeededMs }: AddressJobStatus, staleTasks: readonly Task[]): number {
  const { minMs, maxMs } = ADDRESS_REFRESH
  return succeededMs + Math.max(minMs, Math.min(maxMs, ...staleTasks.map((task) => succeededMs - createdMs(task))))
}

/** Returns when a successful run is repeated because the job of the swarm before a restore may have overwritten its result. */
function republishMs(view: ReadView, { succeededMs }: AddressJobStatus): number {
  const times = (view.cluster()?.formerManagers ?? []).map(({ isRunning, changedMs }) => {
    if (changedMs > succeededMs) return changedMs
    return isRunning ? succeededMs + ADDRESS_REFRESH.oldSwarmMs : Number.POSITIVE_INFINITY
  })
  return Math.min(...times)
}

const environment = (addresses: readonly string[], ttlMs: number): string[] => [
  `SHOAL_GATEWAY_IPV4=${addresses.filter(isIpv4).join(' ')}`,
  `SHOAL_GATEWAY_IPV6=${addresses.filter(isV6).join(' ')}`,
  `SHOAL_GATEWAY_TTL=${ttlMs / 1000}`,
]
