// Finds the homes that are down, although their lease shows that their host runs. Pure.
import type { Node, Volume } from '#proto'
import { isLostNode } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { grantsByVolumeId } from './node-reports.js'

/** Whether the home's node is down, but its host runs. No failover follows then. */
export function runsWithoutDaemon(view: ReadView, volume: Volume): boolean {
  const home = view.get('node', volume.home)
  const [grant] = grantsByVolumeId(view.get('node', volume.standby?.nodeId ?? ''), volume.id)
  return home !== null && isLostNode(home) && grant?.isRenewedWithoutSnapshots === true
}

/** Returns a volume whose lease shows that the host of a node that is down still runs. */
export const runningVolumeOf = (view: ReadView, node: Node): Volume | undefined =>
  isLostNode(node) ? view.list('volume').find((v) => v.home === node.id && runsWithoutDaemon(view, v)) : undefined
