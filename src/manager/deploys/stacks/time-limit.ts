// Decides how long a deployment waits for its services (docs/internals/operations.md, "Deadlines"). Pure.
import { type Deployment, DeploymentState } from '#proto'
import { isScheduledUpdate } from '../../objects/index.js'
import { activeCutover, startLimitMs } from '../../project-policy/index.js'
import type { ReadView } from '../../store/index.js'
import { findVolume, pointsOf } from '../../volume-model/index.js'

/** How long the services of a scheduled update may take to start on its copy, with their jobs, in ms. */
const COPY_LIMIT_MS = 3_600_000

/** Returns the time after which the steps of a deployment that nobody waits for fail, in ms. Other deployments have only their option `timeoutMs`. */
export function unattendedLimitMs(view: ReadView, deployment: Deployment): number {
  const owner = view.get('deployment', view.get('projectRecord', deployment.stack)?.copy?.ownerDeploymentId ?? '')
  if (owner && isScheduledUpdate(view, owner)) return COPY_LIMIT_MS
  if (!isScheduledUpdate(view, deployment)) return Number.POSITIVE_INFINITY
  // The end of a rollback stops no task. That of an update stops its migration, which is safe only if the data returns.
  const mayEnd = deployment.state === DeploymentState.DEPLOYMENT_ROLLING_BACK || canRestoreAllData(view, deployment)
  return mayEnd ? startLimitMs(deployment) : Number.POSITIVE_INFINITY
}

function canRestoreAllData(view: ReadView, deployment: Deployment): boolean {
  const cutover = activeCutover(deployment)
  if (!cutover || cutover.isRepeated || cutover.unrestoredVolumes.length > 0) return false
  return cutover.volumes.every(({ name }) => {
    const volume = findVolume(view, name)
    return volume !== null && pointsOf(view, volume).some(({ id }) => id === cutover.id)
  })
}
