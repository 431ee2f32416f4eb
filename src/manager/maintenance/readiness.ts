// What has to be true of the cluster before and after a node's step. Pure.

import {
  MaintenanceKind,
  type MaintenanceOperation,
  type Node,
  NodeState,
  Reachability,
  type RunningTasks,
  type Service,
  StepPhase,
} from '#proto'
import { runAtOnce } from '../../common/index.js'
import { someLines } from '../../common/list-of.js'
import { printable } from '../../common/printable.js'
import type { ServiceCondition } from '../../common/rules/service-condition.js'
import { isShoalVersion } from '../../common/shoal-version.js'
import { claimHolders, claimText, serviceCondition } from '../derived-state/index.js'
import { hostnameOf, isJob, isLostNode, isManager, isRunning, type OperationClaim } from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import { BOOT_ID_LENGTH_MAX, NAMES_MAX, NODE_TEXT_MAX } from './options.js'

/** The version of the node's daemon; "" if it is unknown. Before 0.2.0 it is only in the engine's version. */
export function versionOf({ description }: Node): string {
  const version = description?.maintenance?.version ?? description?.engineVersion.split('+shoal')[1] ?? ''
  return isShoalVersion(version) ? version : ''
}

/** Truncated, since it is copied into the cluster's object. */
export const bootIdOf = ({ description }: Node): string =>
  description?.maintenance?.bootId.slice(0, BOOT_ID_LENGTH_MAX) ?? ''

/** A text that a node has reported, for a message. */
export const nodeText = (text: string): string => printable(text, NODE_TEXT_MAX)

/** "a; b; and 2 more". */
export const summary = (texts: readonly string[], separator = '; '): string =>
  someLines(texts, NAMES_MAX).join(separator)

/** Null if the node is ready and, as a manager, takes part in Raft. */
export function whyNotReady(node: Node): string | null {
  const name = `node ${hostnameOf(node)}`
  if (isLostNode(node)) return `${name} is down`
  if (node.status?.state !== NodeState.NODE_READY || node.status.unresponsive) return `${name} is not ready`
  if (isManager(node) && node.managerStatus?.reachability !== Reachability.REACHABLE)
    return `${name} is not reachable by the other managers`
  return null
}

/** Whether the node has set up its data path, and its probes reach another node if it sends any. */
export function hasDataPath({ description }: Node): boolean {
  const status = description?.networkStatus
  return !!status?.answersProbes && !status.reachesNoPeer
}

/** Why no node should be interrupted now. */
export function clusterBlockers(view: ReadView, operation: MaintenanceOperation | null = null): string[] {
  const blockers: string[] = []
  // A rollback does not wait for a node that is down, whose failure may be the reason for it.
  const isLeftOut = (node: Node): boolean =>
    operation?.kind === MaintenanceKind.KIND_ROLLBACK &&
    isLostNode(node) &&
    !operation.steps.some((step) => step.nodeId === node.id && step.phase < StepPhase.STEP_DONE)
  for (const node of view.list('node')) {
    if (isLeftOut(node)) continue
    const reason = whyNotReady(node)
    if (reason) blockers.push(`${reason}: start it, or remove it from the swarm`)
    else if (node.description?.maintenance?.isBusy)
      blockers.push(`node ${hostnameOf(node)} is still busy with an earlier upgrade or reboot: wait until that ends`)
  }
  const kind = operation?.kind === MaintenanceKind.KIND_REBOOT ? 'reboot' : 'upgrade'
  const nodes = view.list('node').map(({ id }): OperationClaim => `node/${id}`)
  blockers.push(...claimHolders(view, kind, nodes).map(claimText))
  return blockers
}

const conditionOf = (view: ReadView, service: Service): ServiceCondition =>
  runAtOnce(serviceCondition(view, service, { onlyTasks: true }))

/** The services that run a task on the node, with their running tasks on all nodes. */
export function servicesOn(view: ReadView, nodeId: string): RunningTasks[] {
  const running = view.tasksOfNode(nodeId).filter(isRunning)
  return [...new Set(running.map((task) => task.serviceId))].flatMap((serviceId) => {
    const service = view.get('service', serviceId)
    return service && !isJob(service) ? [{ serviceId, count: conditionOf(view, service).serving }] : []
  })
}

/**
 * The services that run fewer tasks than `before`, unless they were scaled down, stopped or removed since. With
 * `mustBeStable`, also those whose tasks have not run for their monitor period.
 */
export function degradedServices(view: ReadView, before: readonly RunningTasks[], mustBeStable = false): string[] {
  return before.flatMap(({ serviceId, count }) => {
    const service = view.get('service', serviceId)
    if (!service || service.pendingDelete) return []
    const { desired, serving, completed, running, stable } = conditionOf(view, service)
    const name = `service ${service.spec?.annotations?.name}`
    const expected = Math.min(count, desired - completed)
    if (serving < expected) return `${name} runs ${serving} of ${expected} tasks`
    return mustBeStable && stable < Math.min(expected + completed, running) ? `${name} is in its monitor period` : []
  })
}
