import { LOSSLESS_LABEL } from '../../common/index.js'
import { listOf } from '../../common/list-of.js'
import { remedy, step } from '../../common/rules/remedy.js'
import { LEASE_PORT } from '../../common/rules/volume-failover.js'
import { hostnameOf } from '../objects/index.js'
import type { Problem, ProblemRule } from '../problems/contract.js'
import { nodeFailure, problemKey } from '../problems/problem-key.js'
import { isProjectData } from '../problems/projects.js'
import { volumeName } from '../volume-model/index.js'
import { expectedLoss } from './expected-loss.js'
import { grantReport } from './reports.js'

/** Volumes whose barriers have not worked for a while, with the cause that `volume ls` has. */
export const barrierProblems: ProblemRule = (view) =>
  view.list('volume').flatMap((volume): Problem | [] => {
    const report = grantReport(view, volume)?.barriers
    if (!report?.isWaiverLasting && !report?.isSilenceLasting) return []
    const [obstacle] = expectedLoss(view, volume).obstacles
    if (!obstacle?.isLasting) return []
    const [name, standby] = [volumeName(volume), view.get('node', volume.standby!.nodeId)!]
    const subject = { type: 'volume', name } as const
    return {
      kind: 'failover_not_lossless',
      subject,
      cause: `could lose acknowledged writes in a failover to ${hostnameOf(standby)}, since ${obstacle.cause}`,
      ...(obstacle.type === 'gateway'
        ? remedy(`check shoald there, and that it reaches ${hostnameOf(standby)} on port ${LEASE_PORT}/tcp`)
        : remedy(
            `check the write rate, the disks and the network of ${listOf([volume.homeHostname, hostnameOf(standby)])}`,
            isProjectData(view, name)
              ? step`or accept the loss of the last writes: \`shoal protect --no-lossless\`, and deploy again`
              : `or accept the loss of the last writes: set the label ${LOSSLESS_LABEL}=false`,
          )),
      causedBy: [...[volume.home, standby.id].flatMap(nodeFailure), problemKey({ kind: 'standby_behind', subject })],
      reportedBy: standby.id,
    }
  })
