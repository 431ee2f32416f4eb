import type { Volume } from '#proto'
import { MAX_LOSS_LABEL } from '../../common/index.js'
import { remedy } from '../../common/rules/remedy.js'
import { LEASE_PORT } from '../../common/rules/volume-failover.js'
import { isLostNode } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import type { Problem, ProblemRule } from '../problems/contract.js'
import { nodeFailure } from '../problems/problem-key.js'
import { isProjectData } from '../problems/projects.js'
import { failoverStep, hostnames, standbyStatus, volumeName } from '../volume-model/index.js'
import { wantsFailover } from './obstacles.js'
import { fullDiskCauses, unreachableManagers } from './quorum.js'
import { fenceReport, reportedText } from './reports.js'

/** Volumes that do not fail over, or would not. A standby that is missing or still copying has problems of its own. */
export const failoverProblems: ProblemRule = (view) =>
  view.list('volume').flatMap((volume) => refused(view, volume) ?? unarmed(view, volume) ?? [])

function refused(view: ReadView, volume: Volume): Problem | null {
  const { lease, isArmed, home, homeHostname } = volume
  if (!lease || !standbyStatus(view, volume)?.hasSnapshot) return null
  const refusal = !isArmed && isLostNode(view.get('node', home)) ? 'it was not armed' : lease.refusal
  if (!refusal) return null
  const name = volumeName(volume)
  return {
    kind: 'failover_refused',
    subject: { type: 'volume', name },
    cause: `does not fail over from ${homeHostname}: ${refusal}`,
    ...remedy(`bring ${homeHostname} back`, failoverStep('or use its standby with', name)),
    causedBy: nodeFailure(home),
    needsOperator: true,
  }
}

function unarmed(view: ReadView, volume: Volume): Problem | null {
  const { lease, isArmed, standby } = volume
  if (!lease || isArmed || !wantsFailover(volume) || !standbyStatus(view, volume)?.hasSnapshot) return null
  const obstacle = lease.obstacle || reportedText(fenceReport(view, volume)?.obstacle ?? '')
  if (!obstacle) return null
  return {
    kind: 'failover_unarmed',
    subject: { type: 'volume', name: volumeName(volume) },
    cause: `would not fail over automatically: ${obstacle}`,
    remedy: armingRemedy(view, volume),
    causedBy: [standby!.nodeId, ...unreachableManagers(view).map((node) => node.id)]
      .flatMap(nodeFailure)
      .concat(fullDiskCauses(view, volume)),
  }
}

function armingRemedy(view: ReadView, volume: Volume): string {
  const missing = hostnames(unreachableManagers(view))
  if (missing) return `bring ${missing} back, or add a manager in its place`
  if (volume.standby!.failingSince) return 'correct that, or wait until the standby is replaced'
  const place = isProjectData(view, volumeName(volume)) ? ' from compose.shoal.yaml, and deploy again' : ''
  return `it needs a quorum that survives the loss of either copy's node and has free disk space, port ${LEASE_PORT}/udp open between them, and containers that can be fenced; or remove the label ${MAX_LOSS_LABEL}${place}`
}
