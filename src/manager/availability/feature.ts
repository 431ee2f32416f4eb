import type { Feature } from '../feature/index.js'
import { availabilityWarnings, checkHealthLabel, checkMinAvailable } from './admission.js'
import { blockedStopProblems, readinessProblems } from './problems.js'

/** The labels shoal.min-available and shoal.health. `objects/disruption-budget.ts` and the agents enforce them. */
export const availability: Feature = {
  admission: {
    validateService(tx, { next, isRollback }) {
      if (isRollback) return
      checkMinAvailable(tx, next)
      checkHealthLabel(next)
    },
    serviceWarnings: (_, service) => availabilityWarnings(service),
  },
  problems: [blockedStopProblems, readinessProblems],
}
