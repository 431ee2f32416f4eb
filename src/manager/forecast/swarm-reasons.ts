// The quorum, the gateways and the backup targets after a failure.
import { type BackupTarget, JobResult } from '#proto'
import type { Reason } from '../../common/api/forecast.js'
import { isDirectory } from '../backups/targets.js'
import { fullQuorumText } from '../failover/quorum.js'
import { isServing } from '../gateway/gateway-nodes.js'
import { hostnames } from '../volume-model/homes.js'
import { reason } from './baseline.js'
import { quorumRemedy } from './data-reasons.js'
import type { Failure } from './failure.js'
import { serverState } from './servers.js'

/** Returns the reason for an effect of managers that could not react to the failure. */
export function quorumReason(failure: Failure, effect: string): Reason {
  const obstacle = failure.commitObstacle
  const cause = obstacle?.type === 'diskFull' ? fullQuorumText(obstacle.managers) : 'the managers lose their quorum'
  return reason('quorum', `${cause}: ${effect}`, quorumRemedy(failure))
}

/** For the services with a domain. */
export function gatewayReasons({ view, lost }: Failure): Reason[] {
  if (!view.cluster()?.gateway?.enabled) return []
  const serving = view.list('node').filter((node) => isServing(view, node))
  if (serving.some(({ id }) => !lost.has(id))) return []
  if (serving.length === 0) return [reason('gateway', 'no gateway serves its domains', 'see `shoal status`')]
  return [
    reason(
      'gateway',
      `its domains have no other gateway than ${hostnames(serving)}`,
      'select more nodes with `shoal gateway enable --constraint`, and add them to DNS or the load balancer',
    ),
  ]
}

/** By the name of each target that may be out of reach after the failure. */
export function backupTargetReasons(failure: Failure): Map<string, Reason> {
  const targets = failure.view.list('backupTarget')
  const subject = targets.length === 1 ? 'the only backup target' : 'backup target'
  return new Map(
    targets.flatMap((target) => {
      const found = targetReason(failure, target, `${subject} ${target.id}`)
      return found ? [[target.id, found] as const] : []
    }),
  )
}

function targetReason({ view, lost }: Failure, { id, url }: BackupTarget, subject: string): Reason | null {
  const remedy =
    'back up to storage outside the swarm: `shoal backup target add NAME LOCATION`, and the volume label shoal.backup.target'
  if (!isDirectory(url)) {
    const state = serverState({ view, lost }, url.replace(/^s3:/, ''))
    if (state === 'up') return null
    const effect = state === 'down' ? 'would be down too' : 'is not known to be reachable from the other nodes'
    return reason('backup_target', `${subject} ${effect}`, remedy)
  }
  // Only a backup from another node shows that the directory is not on the host's own disk.
  const writers = new Set(
    view
      .list('backupJob')
      .flatMap((job) => job.runs.concat(job.lastBackup ?? []))
      .filter((run) => run.target === id && run.result === JobResult.RUN_COMPLETE)
      .flatMap((run) => view.get('node', run.nodeId) ?? []),
  )
  if (writers.size === 0 || [...writers].some((node) => !lost.has(node.id))) return null
  return reason(
    'backup_target',
    `${subject} is a directory that is known to exist only on ${hostnames([...writers])}`,
    `unless other nodes mount it too, ${remedy}`,
  )
}
