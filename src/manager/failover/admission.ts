import type { Service } from '#proto'
import { versionNeededFor } from '../../common/features.js'
import {
  conflict,
  FAILOVER_AFTER,
  FAILOVER_AFTER_LABEL,
  failoverAfterMs,
  failoverMaxLossMs,
  MAX_LOSS_LABEL,
} from '../../common/index.js'
import { fenceObstacle } from '../../common/volume-failover.js'
import type { Admission } from '../feature/index.js'
import {
  badSpec,
  hasFeature,
  hostnameOf,
  matchesConstraints,
  networksOf,
  requireManagers,
  serviceConstraints,
} from '../objects/index.js'
import type { ReadView } from '../store/contract.js'
import { VolumeIndex, wantedHomeUses } from '../volumes/index.js'
import { sampleTask } from '../volumes/uses.js'
import { VOLUME_FAILOVER } from './obstacles.js'

/** Refuses automatic failover for a volume of which some service could not be fenced, and a wait that a node would ignore. */
export const admission: Admission = {
  requireManagers(view, spec) {
    if (spec.service?.task?.container?.mounts.some((mount) => failoverMaxLossMs(mount.volumeLabels)))
      requireManagers(view, VOLUME_FAILOVER, `the volume label ${MAX_LOSS_LABEL}`)
    if (spec.service?.task?.container?.mounts.some((mount) => failoverAfterMs(mount.volumeLabels)))
      requireManagers(view, FAILOVER_AFTER, `the volume label ${FAILOVER_AFTER_LABEL}`)
  },
  validateService(tx, { old, next, isRollback }) {
    if (isRollback) return
    requireFences(tx, next)
    requireNodesForWait(tx, next, old)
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

/** Any node that can run the service may become the standby. Later updates must work after an older node has joined. */
function requireNodesForWait(view: ReadView, next: Service, old: Service | null): void {
  const added = volumesWithWait(view, next).find((name) => !old || !volumesWithWait(view, old).includes(name))
  if (!added) return
  requireManagers(view, FAILOVER_AFTER, `the volume label ${FAILOVER_AFTER_LABEL}`)
  const older = view
    .list('node')
    .find((n) => n.description && !hasFeature(n, FAILOVER_AFTER) && matchesConstraints(serviceConstraints(next), n))
  if (older)
    throw conflict(
      'nodeTooOld',
      `volume ${added}: ${FAILOVER_AFTER_LABEL} needs ${versionNeededFor(FAILOVER_AFTER)} on all nodes that can run the service: upgrade ${hostnameOf(older)}, or remove the label`,
    )
}

const volumesWithWait = (view: ReadView, service: Service): string[] =>
  wantedHomeUses(view, sampleTask(service)).flatMap((use) => (failoverAfterMs(use.labels) ? use.name : []))

const obstacleOf = ({ spec }: Service): string =>
  fenceObstacle({
    networks: networksOf(spec).map((network) => network.target),
    isPrivileged: spec?.task?.container?.host?.privileged ?? false,
    addedCapabilities: spec?.task?.container?.capabilityAdd ?? [],
  })
