// The quorum, the gateways and the backup targets after a failure.
import type { BackupTarget, Node } from '#proto'
import type { Reason } from '../../common/api/forecast.js'
import { type DirectoryReports, targetDirectory } from '../backups/target-directories.js'
import { isDirectory } from '../backups/targets.js'
import { fullQuorumText } from '../failover/quorum.js'
import { isServing } from '../gateway/gateway-nodes.js'
import { hostnames } from '../volume-model/index.js'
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
      'select more nodes with `shoal gateway enable --constraint EXPRESSION`, and add them to DNS or the load balancer',
    ),
  ]
}

/** By the name of each target that may be out of reach after the failure. */
export function backupTargetReasons(failure: Failure, directories: DirectoryReports): Map<string, Reason> {
  const targets = failure.view.list('backupTarget')
  const subject = targets.length === 1 ? 'the only backup target' : 'backup target'
  return new Map(
    targets.flatMap((target) => {
      const found = targetReason(failure, target, { subject: `${subject} ${target.id}`, directories })
      return found ? [[target.id, found] as const] : []
    }),
  )
}

function targetReason(
  { view, lost }: Failure,
  target: BackupTarget,
  { subject, directories }: { readonly subject: string; readonly directories: DirectoryReports },
): Reason | null {
  const { url } = target
  const remedy =
    'back up to storage outside the swarm: `shoal backup target add NAME LOCATION`, and the volume label shoal.backup.target'
  if (!isDirectory(url)) {
    const state = serverState({ view, lost }, url.replace(/^s3:/, ''))
    if (state === 'up') return null
    const effect = state === 'down' ? 'would be down too' : 'is not known to be reachable from the other nodes'
    return reason('backup_target', `${subject} ${effect}`, remedy)
  }
  const { dependsOn, mounted, unknown, isSeparate } = targetDirectory(view, target, directories)
  const isLost = ({ id }: Node): boolean => lost.has(id)
  const because = (cause: string, advice: string): Reason => reason('backup_target', `${subject} is ${cause}`, advice)
  if (isSeparate && dependsOn.some(isLost))
    return because(
      `a separate directory on each of ${hostnames(dependsOn)}, so a host's backups are lost with it`,
      remedy,
    )
  if (dependsOn.length === 0 || !dependsOn.every(isLost)) return null
  if (mounted.length > dependsOn.length) return because(`a directory on the disk of ${hostnames(dependsOn)}`, remedy)
  return unknown.every(isLost)
    ? because(
        `a directory that exists only on ${hostnames(dependsOn)}`,
        `keep it on a network file system that all nodes mount, or ${remedy}`,
      )
    : because(
        `a directory that is known to exist only on ${hostnames(dependsOn)}`,
        `unless other nodes mount it too, ${remedy}`,
      )
}
