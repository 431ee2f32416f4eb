// The restore point that shows how much a migration rewrites on a rehearsal's copy. Pure.
import { type Deployment, RestorePointRequest } from '#proto'
import { phaseNamed } from '../../project-policy/index.js'
import type { Transaction } from '../../store/index.js'
import { volumeObject } from '../../volume-model/index.js'
import { copyOf } from '../projects/copy-record.js'

/** Requests a point of a copy's data from before its first task, if the copy belongs to a rehearsal with a cutover. */
export function requestRehearsalPoint(
  tx: Transaction,
  { id: deploymentId, stack, project }: Deployment,
  id: string,
): void {
  const owner = tx.get('deployment', copyOf(tx, stack)?.ownerDeploymentId ?? '')
  const volume = volumeObject(tx, project!.copy!.destination)
  if (!volume || !owner || !phaseNamed(owner, 'stop')) return
  const purpose = { isForCopy: true, isForRehearsal: true }
  const request = RestorePointRequest.create({ id, stack, deploymentId, createdAt: tx.now, ...purpose })
  tx.update('volume', { ...volume, pointRequests: [...volume.pointRequests, request] })
}
