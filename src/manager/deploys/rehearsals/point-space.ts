// Finds out on a rehearsal's copy whether the cutover's restore point would fit (docs/internals/rehearsals.md, "Space"). Pure.
import { type Deployment, RestorePointRequest } from '#proto'
import { SIZE_LABEL } from '../../../common/index.js'
import { POINT_USAGE_PERCENT_MAX } from '../../../common/rules/restore-points.js'
import { phaseNamed } from '../../objects/index.js'
import { isProjectData } from '../../problems/projects.js'
import type { ReadView, Transaction } from '../../store/index.js'
import { currentCopy, pointReport, VolumeIndex, volumeObject } from '../../volume-model/index.js'
import { copyOf } from '../projects/copy-record.js'

const GIB = 2 ** 30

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

/** Says that the copy of this deployment has deleted its point for space, with a size that would do; "" if it has not. */
export function pointSpaceObstacle(view: ReadView, { project }: Deployment): string {
  const { volume: name, destination } = project!.copy!
  const copied = volumeObject(view, destination)
  const request = copied?.pointRequests.find(({ isForRehearsal }) => isForRehearsal)
  const report = copied && pointReport(view, copied)
  if (!request || !report?.handledRequestIds.includes(request.id) || report.error) return ''
  if (report.points.some(({ id }) => id === request.id)) return ''

  const index = new VolumeIndex(view)
  const [before, after] = [volumeObject(view, name), copied].map((volume) => volume && currentCopy(index, volume)?.size)
  // At worst the migration rewrites everything, so that the point and the new data share nothing.
  const neededBytes = Math.max(after?.sizeBytes ?? 0, (before?.usedBytes ?? 0) + (after?.usedBytes ?? 0))
  const size = `${Math.ceil(neededBytes / (POINT_USAGE_PERCENT_MAX / 100) / GIB)}G`
  const remedy = isProjectData(view, name)
    ? `raise its size with \`shoal protect --size ${size}\``
    : `raise its label ${SIZE_LABEL} to ${size}`
  return `the new revision writes so much that volume ${name} has no room for the restore point that would undo it: ${remedy}, and deploy again`
}
