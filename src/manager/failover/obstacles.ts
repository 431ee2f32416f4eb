// Why a volume should not be armed. Pure.

import { type Node, Reachability, type Volume } from '#proto'
import { versionNeededFor } from '../../common/features.js'
import { failoverMaxLossMs, MAX_LOSS_LABEL } from '../../common/index.js'
import { hasFeature, hostnameOf } from '../objects/index.js'
import type { ReadView } from '../store/contract.js'
import { standbyStatus, VolumeIndex } from '../volumes/index.js'
import { nodeObstacle } from '../volumes/standby-placement.js'
import { grantReport, reportedText } from './reports.js'

export const VOLUME_FAILOVER = 'volume-failover'

export const wantsFailover = (volume: Volume): boolean => failoverMaxLossMs(volume.spec?.annotations?.labels) > 0

/** "" if the leader sees none. The home may report another. */
export function armingObstacle(view: ReadView, volume: Volume): string {
  if (!wantsFailover(volume)) return `its label ${MAX_LOSS_LABEL} was removed`
  const [home, standby] = [view.get('node', volume.home), view.get('node', volume.standby?.nodeId ?? '')]
  if (!home || !standby) return `its ${home ? 'standby' : 'home'} was removed from the swarm`
  const older = [home, standby].find((node) => !hasFeature(node, VOLUME_FAILOVER))
  if (older) return `node ${hostnameOf(older)} needs ${versionNeededFor(VOLUME_FAILOVER)}`
  const needed = [home, standby].find((node) => !keepsQuorumWithout(view, node))
  if (needed) return `the managers would lose their quorum with ${hostnameOf(needed)}`
  const unfit = volume.standby?.failingSince && nodeObstacle(view, new VolumeIndex(view), volume, standby)
  if (unfit) return `its tasks could not run on the standby: ${unfit}`
  const grant = grantReport(view, volume)
  if (grant?.error) return `on ${hostnameOf(standby)}: ${reportedText(grant.error)}`
  return standbyStatus(view, volume)?.hasSnapshot ? '' : 'its standby has no snapshot yet'
}

export const unreachableManagers = (view: ReadView): Node[] =>
  view.list('node').filter((node) => node.managerStatus?.reachability === Reachability.UNREACHABLE)

/** Rule 7. Without a quorum, the home's loss could not be followed by a failover, nor the standby's by a disarm. */
export function keepsQuorumWithout(view: ReadView, ...lost: readonly Node[]): boolean {
  const lostManagers = lost.filter((node) => node.managerStatus !== null)
  if (lostManagers.length === 0) return true
  const managers = view.list('node').filter((node) => node.managerStatus !== null).length
  const missing = new Set([...lostManagers, ...unreachableManagers(view)].map((node) => node.id)).size
  return 2 * missing < managers
}
