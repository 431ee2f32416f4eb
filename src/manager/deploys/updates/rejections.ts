// Records the images that no scheduled update may deploy again (docs/internals/updates.md, "Tags"). Pure.
import { type Deployment, DeploymentState, RehearsalResult, type ServiceSpec, TrackedTag } from '#proto'
import { millis } from '../../objects/index.js'
import type { Transaction } from '../../store/index.js'
import { imageChanges } from '../projects/images.js'
import { updateRecord } from '../projects/record.js'
import { stateOf, tagUseOf, withRejected } from '../projects/tags.js'
import { isApplied } from '../stacks/steps.js'

const FAILED_STATES: readonly DeploymentState[] = [
  DeploymentState.DEPLOYMENT_FAILED,
  DeploymentState.DEPLOYMENT_ROLLED_BACK,
  DeploymentState.DEPLOYMENT_ROLLBACK_FAILED,
]
/** How many tags a record keeps. With the setting `updates`, each check drops those that no service has. */
const TAGS_MAX = 200

/** Whether a deployment that has ended has failed because of its revision, and not because of the cluster or a cancel. */
export function hasRevisionFailed({ state, project }: Deployment): boolean {
  const { result, isInterrupted = false } = project?.rehearsal ?? {}
  return FAILED_STATES.includes(state) && !isInterrupted && result !== RehearsalResult.REHEARSAL_NOT_REHEARSED
}

/**
 * Records the images that a deployment has rejected: its own if it has failed or was undone, and those that a rollback has
 * replaced. It does so without the setting `updates` too, which a later deploy may add.
 */
export function rejectImages(tx: Transaction, deployment: Deployment): void {
  const record = tx.get('projectRecord', deployment.stack)
  const isRollback = Boolean(deployment.options?.rollbackTo)
  if (!record || record.copy) return
  if (!isRollback && !hasRevisionFailed(deployment)) return
  // A copy has run the images of all steps.
  const isTried = deployment.project?.rehearsal?.copyObstacle === '' ? () => true : isApplied
  const state = stateOf(record)
  const tags = new Map(state.tags.map((tag) => [tag.image, tag]))
  const useOf = (spec: ServiceSpec | null) => spec && tagUseOf(spec)
  for (const { spec, previousSpec } of imageChanges(tx, deployment).filter(isTried)) {
    const [rejected, kept] = (isRollback ? [previousSpec, spec] : [spec, previousSpec]).map(useOf)
    if (!rejected) continue
    const { image, digest } = rejected
    const running = kept?.image === image ? [kept.digest] : []
    const tag = tags.get(image) ?? TrackedTag.create({ image })
    tags.set(image, withRejected(tag, digest, { running, nowMs: millis(tx.now) }))
  }
  if (tags.size > 0) updateRecord(tx, record.id, { updates: { ...state, tags: [...tags.values()].slice(-TAGS_MAX) } })
}
