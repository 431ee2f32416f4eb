import { NodeRole, VolumeHomes } from '#proto'
import { type Feature, forComponent, started } from '../feature/index.js'
import { checkRestorePointMounts, checkWriters, deletedPointWarnings, writersWarnings } from '../volume-model/index.js'
import { requireNoHomesOn, requireStoppedHost } from './commands.js'
import { checkGroups, groupProblems, groupWarnings } from './group-checks.js'
import { missingPointWarnings, pointProblems } from './point-problems.js'
import { volumeProblems } from './problems.js'
import { VolumeReconciler } from './reconciler.js'
import { checkVolumeMounts, homeConstraintWarnings, missingVolumeWarnings, volumeWarnings } from './service-checks.js'
import { checkSizeLabels, sizeProblems, sizeWarnings } from './size-checks.js'
import { sourceProblems } from './source-problems.js'
import { checkStandbyMounts, standbyWarnings } from './standby-checks.js'
import { recentFailovers, standbyProblems } from './standby-problems.js'
import { VolumeControl } from './volume-control.js'

/** The homes of volumes, and their moves. */
export const volumes: Feature<VolumeControl> = {
  admission: {
    validateService(tx, change) {
      const { old, next, isRollback } = change
      if (isRollback) return
      checkVolumeMounts(next.spec!)
      checkGroups(tx, change)
      checkSizeLabels(tx, next, old, change.otherServices)
      checkStandbyMounts(tx, next, old)
      checkRestorePointMounts(next.spec!)
      checkWriters(tx, next, old)
    },
    serviceWarnings: (view, service) => [
      ...missingVolumeWarnings(view, service),
      ...volumeWarnings(view, service),
      ...homeConstraintWarnings(view, service),
      ...groupWarnings(view, service),
      ...sizeWarnings(view, service),
      ...standbyWarnings(view, service),
      ...deletedPointWarnings(view, service),
      ...missingPointWarnings(view, service),
      ...writersWarnings(view, service),
    ],
    // `node rm --force` demotes a manager before it removes it.
    validateNode(old, next, view) {
      if (old.spec?.desiredRole === NodeRole.MANAGER && next.spec?.desiredRole !== NodeRole.MANAGER)
        requireStoppedHost(view, old)
    },
    validateNodeRemoval(view, node, isForced) {
      requireStoppedHost(view, node)
      if (!isForced) requireNoHomesOn(view, node)
    },
  },
  problems: [
    volumeProblems,
    groupProblems,
    sizeProblems,
    pointProblems,
    sourceProblems,
    standbyProblems,
    recentFailovers,
  ],
  api: { service: VolumeHomes, create: (modules) => new VolumeControl(modules) },
  startLoops: (modules) => started(new VolumeReconciler(forComponent(modules, 'volumes'))),
}
