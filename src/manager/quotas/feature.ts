import { Quotas } from '#proto'
import type { Feature } from '../feature/index.js'
import { ConstraintReconciler } from './constraint-reconciler.js'
import { checkStandbyQuota } from './copy-check.js'
import { quotaConstraintsOf } from './nodes.js'
import { QuotaControl } from './quota-control.js'

/** The quotas of stacks. The control API calls check.ts itself, since a deployment is checked as a whole. */
export const quotas: Feature<QuotaControl> = {
  admission: {
    validateService: checkStandbyQuota,
    mutateService: (view, { next }) => ({
      service: { ...next, quotaConstraints: quotaConstraintsOf(view, next.spec) },
      warnings: [],
    }),
  },
  api: { service: Quotas, create: (modules) => new QuotaControl(modules) },
  startLoops: (modules) => [new ConstraintReconciler(modules)],
}
