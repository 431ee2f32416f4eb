import type { Admission } from '../feature/index.js'
import { badSpec } from '../objects/index.js'
import { fenceConflict, requestedFenceConflict } from '../volume-model/index.js'

/** Refuses automatic failover for a volume of which some service could not be fenced. */
export const admission: Admission = {
  validateService(tx, { next, isRollback }) {
    // A rollback is refused only if tasks could not start.
    const conflict = (isRollback ? null : requestedFenceConflict(tx, next)) ?? fenceConflict(tx, next)
    if (conflict !== null) throw badSpec(conflict)
  },
}
