// Why a volume should not be armed. Pure.

import type { Node, Volume } from '#proto'
import { failoverMaxLossMs, MAX_LOSS_LABEL } from '../../common/index.js'
import { hostnameOf } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { nodeObstacle, standbyStatus, VolumeIndex } from '../volume-model/index.js'
import { commitObstacle, fullQuorumText } from './quorum.js'
import { grantReport, reportedText } from './reports.js'

export const wantsFailover = (volume: Volume): boolean => failoverMaxLossMs(volume.spec?.annotations?.labels) > 0

/** "" if the leader sees none. The home may report another. */
export function armingObstacle(view: ReadView, volume: Volume): string {
  if (!wantsFailover(volume)) return `its label ${MAX_LOSS_LABEL} was removed`
  const [home, standby] = [view.get('node', volume.home), view.get('node', volume.standby?.nodeId ?? '')]
  if (!home || !standby) return `its ${home ? 'standby' : 'home'} was removed from the swarm`
  // Rule 7.
  const uncommitted = managersObstacle(view, 'failover', home) || managersObstacle(view, 'disarm', standby)
  if (uncommitted) return uncommitted
  const unfit = volume.standby?.failingSince && nodeObstacle(view, new VolumeIndex(view), volume, standby)
  if (unfit) return `its tasks could not run on the standby: ${unfit}`
  const grant = grantReport(view, volume)
  if (grant?.error) return `on ${hostnameOf(standby)}: ${reportedText(grant.error)}`
  return standbyStatus(view, volume)?.hasSnapshot ? '' : 'its standby has no snapshot yet'
}

/** Says why the managers could not commit their reaction to the node's loss; "" if they could. */
function managersObstacle(view: ReadView, reaction: 'failover' | 'disarm', lost: Node): string {
  const obstacle = commitObstacle(view, reaction, [lost])
  if (obstacle === null) return ''
  switch (obstacle.type) {
    case 'noQuorum':
      return `the managers would lose their quorum without ${hostnameOf(lost)}`
    case 'diskFull':
      return `the managers could not commit a ${reaction}: without ${hostnameOf(lost)}, ${fullQuorumText(obstacle.managers)}`
  }
}
