// Chooses the gateways whose addresses are published. Pure.
import { type Node, OperationState, StepPhase, TrackedGateway } from '#proto'
import { canonicalIp } from '../../common/ip.js'
import { PUBLIC_ADDRESS_LABEL, parsePublicAddresses } from '../../common/rules/address-job.js'
import { isPublicAddress } from '../../common/rules/data-path.js'
import { isDaemonRestarting, isDrained, isLostNode } from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import { selectedNodes } from './gateway-nodes.js'
import { REPUBLISH_BACKOFF, WITHDRAW_DELAY } from './options.js'
import { reachesFewerRoutes } from './unreachable-routes.js'

export interface AddressSet {
  readonly gateways: TrackedGateway[]
  /** Sorted. Empty if no gateway can be published; the gateways that were included then stay so. */
  readonly addresses: string[]
  /** The cluster times at which the result may change without a commit. */
  readonly deadlinesMs: readonly number[]
}

/** A gateway's rank: only the gateways with the lowest one are published. */
const RANK = { active: 0, drained: 1, recovering: 2, rebooting: 3, unusable: 4 } as const

/** Returns the addresses to publish now. `tracked` is the `gateways` of the last result. */
export function chooseAddresses(view: ReadView, tracked: readonly TrackedGateway[], nowMs: number): AddressSet {
  const trackedById = new Map(tracked.map((gateway) => [gateway.nodeId, gateway]))
  const candidates = selectedNodes(view).map((node) => {
    const before = trackedById.get(node.id) ?? TrackedGateway.create({ nodeId: node.id })
    const delayMs = withdrawDelayMs(view, node)
    const gateway = withHealth(before, delayMs === null, nowMs)
    const withdrawMs = gateway.failingSinceMs + (delayMs ?? 0)
    const hasFailed = delayMs !== null && (!gateway.isIncluded || nowMs >= withdrawMs)
    const rank = hasFailed ? RANK.unusable : rankOf(view, node, gateway, nowMs)
    return { node, gateway, withdrawMs, hasFailed, rank }
  })
  const best = Math.min(...candidates.map(({ rank }) => rank))
  const chosen = best === RANK.unusable ? [] : candidates.filter(({ rank }) => rank === best)
  const gateways = candidates.map(({ gateway, rank, hasFailed }): TrackedGateway => {
    if (chosen.length === 0) return gateway
    if (rank === best) return { ...gateway, isIncluded: true, expiresMs: 0 }
    return { ...gateway, isIncluded: false, failures: gateway.failures + Number(gateway.isIncluded && hasFailed) }
  })
  return {
    gateways,
    addresses: [...new Set(chosen.flatMap(({ node }) => publicAddresses(node)))].sort(),
    deadlinesMs: candidates.flatMap(({ gateway, withdrawMs }) => [gateway.eligibleMs, withdrawMs]),
  }
}

/**
 * Returns the addresses at which clients reach the node. A private address counts only in the label, since behind NAT it
 * would replace a record that works with one that does not.
 */
export function publicAddresses(node: Node): string[] {
  const label = node.spec?.annotations?.labels[PUBLIC_ADDRESS_LABEL]
  if (label !== undefined) return parsePublicAddresses(label) ?? []
  return (parsePublicAddresses(canonicalIp(node.status?.address ?? '')) ?? []).filter(isPublicAddress)
}

/**
 * Returns how long the gateway's present failure is tolerated, or null if it serves. Unlike `isServing`, this is not
 * affected by an election or by new settings, after which all gateways have to report again.
 */
function withdrawDelayMs(view: ReadView, node: Node): number | null {
  const status = node.description?.gateway
  if (isLostNode(node)) return 0
  if (node.status?.unresponsive) return isDaemonRestarting(node) ? WITHDRAW_DELAY.uncertainMs : WITHDRAW_DELAY.failedMs
  if (status?.error) return WITHDRAW_DELAY.failedMs
  return !status || reachesFewerRoutes(view, node) ? WITHDRAW_DELAY.uncertainMs : null
}

/** Records that the gateway has begun to fail, or to serve again. */
function withHealth(gateway: TrackedGateway, isHealthy: boolean, nowMs: number): TrackedGateway {
  const { minMs, maxMs, resetMs } = REPUBLISH_BACKOFF
  const wasHealthy = gateway.failingSinceMs === 0
  if (isHealthy === wasHealthy) return gateway
  if (!isHealthy)
    return { ...gateway, failingSinceMs: nowMs, failures: nowMs - gateway.eligibleMs < resetMs ? gateway.failures : 0 }
  if (gateway.isIncluded) return { ...gateway, failingSinceMs: 0 }
  const backoffMs = Math.min(maxMs, minMs * 2 ** Math.max(0, gateway.failures - 1))
  return { ...gateway, failingSinceMs: 0, eligibleMs: nowMs + backoffMs }
}

function rankOf(view: ReadView, node: Node, gateway: TrackedGateway, nowMs: number): number {
  if (publicAddresses(node).length === 0) return RANK.unusable
  if (isBeingRebooted(view, node)) return RANK.rebooting
  if (!gateway.isIncluded && nowMs < gateway.eligibleMs) return RANK.recovering
  return isDrained(node) ? RANK.drained : RANK.active
}

function isBeingRebooted(view: ReadView, node: Node): boolean {
  const operation = view.cluster()?.maintenance?.operation
  if (operation?.state !== OperationState.OPERATION_RUNNING) return false
  const phase = operation.steps.find((step) => step.nodeId === node.id)?.phase
  return phase === StepPhase.STEP_DRAINING || phase === StepPhase.STEP_REBOOTING
}
