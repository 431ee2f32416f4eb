import type { Service } from '#proto'
import { failoverMaxLossMs, MAX_LOSS_LABEL } from '../../common/index.js'
import { fenceObstacle } from '../../common/volume-failover.js'
import type { Admission } from '../feature/index.js'
import { badSpec, networksOf } from '../objects/index.js'
import type { ReadView } from '../store/contract.js'
import { VolumeIndex, wantedHomeUses } from '../volumes/index.js'
import { sampleTask } from '../volumes/uses.js'

/** Refuses automatic failover for a volume of which some service could not be fenced. */
export const admission: Admission = {
  validateService(tx, { next, isRollback }) {
    if (!isRollback) requireFences(tx, next)
  },
}

function requireFences(view: ReadView, next: Service): void {
  const index = new VolumeIndex(view)
  for (const use of wantedHomeUses(view, sampleTask(next))) {
    if (!failoverMaxLossMs(use.labels) && !obstacleOf(next)) continue
    const users = [{ service: next, use }, ...index.services(use.name).filter(({ service }) => service.id !== next.id)]
    const unfenced = users.find(({ service }) => obstacleOf(service))?.service
    if (unfenced && users.some((user) => failoverMaxLossMs(user.use.labels)))
      throw badSpec(
        `volume ${use.name}: ${MAX_LOSS_LABEL} needs tasks that can be fenced, and service ${unfenced.spec?.annotations?.name} ${obstacleOf(unfenced)}: remove that or the label`,
      )
  }
}

const obstacleOf = ({ spec }: Service): string =>
  fenceObstacle({
    networks: networksOf(spec).map((network) => network.target),
    isPrivileged: spec?.task?.container?.host?.privileged ?? false,
    addedCapabilities: spec?.task?.container?.capabilityAdd ?? [],
  })
