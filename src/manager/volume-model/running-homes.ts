// Finds the homes that are down, although their lease shows that their host runs. Pure.
import { type Node, NodeState, type Volume } from '#proto'
import { isLostNode } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { grantsByVolumeId } from './node-reports.js'

/** Whether the home's node is down, but its host runs. No failover follows then. */
export function runsWithoutDaemon(view: ReadView, volume: Volume): boolean {
  const home = view.get('node', volume.home)
  const [grant] = grantsByVolumeId(view.get('node', volume.standby?.nodeId ?? ''), volume.id)
  return home !== null && isLostNode(home) && grant?.isRenewedWithoutSnapshots === true
}

/** Whether the home's node is down, but has just renewed its lease. That is known sooner than `runsWithoutDaemon`. */
export function renewsWithoutDaemon(view: ReadView, volume: Volume): boolean {
  if (!volume.isArmed || !isLostNode(view.get('node', volume.home))) return false
  const standby = view.get('node', volume.standby?.nodeId ?? '')
  // The last report of a standby that has failed too is out of date.
  if (standby?.status?.state !== NodeState.NODE_READY || standby.status.unresponsive) return false
  return grantsByVolumeId(standby, volume.id)[0]?.isRenewed === true || runsWithoutDaemon(view, volume)
}

/** Returns the ids of the nodes that are down, although their hosts and containers run. */
export const runningHostIds = (view: ReadView): string[] =>
  view.list('volume').flatMap((volume) => (renewsWithoutDaemon(view, volume) ? volume.home : []))

/** Returns a volume whose lease shows that the host of a node that is down still runs. */
export const runningVolumeOf = (view: ReadView, node: Node): Volume | undefined =>
  isLostNode(node) ? view.list('volume').find((v) => v.home === node.id && runsWithoutDaemon(view, v)) : undefined
