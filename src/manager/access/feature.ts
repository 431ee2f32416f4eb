import { Users } from '#proto'
import { versionNeededFor } from '../../common/features.js'
import { conflict } from '../../common/index.js'
import type { Feature } from '../feature/index.js'
import { hasFeature, hostnameOf } from '../objects/index.js'
import { ACCESS_FEATURE, AccessControl } from './control.js'
import { accessProblems } from './problems.js'

/** Users, their CA, and the settings of the managers' listeners for them. */
export const access: Feature<AccessControl> = {
  admission: {
    validatePromotion(view, node) {
      if (view.cluster()?.access && node.description && !hasFeature(node, ACCESS_FEATURE))
        throw conflict(
          'nodeTooOld',
          `${hostnameOf(node)} runs a version of Shoal that would drop the cluster's users: upgrade it to ${versionNeededFor(ACCESS_FEATURE)} first`,
        )
    },
  },
  problems: [accessProblems],
  api: { service: Users, create: (modules) => new AccessControl(modules) },
}
