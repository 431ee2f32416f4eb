import { labelWarning } from '../../common/rules/known-labels.js'
import type { Feature } from '../feature/index.js'
import { ignoredLabelsOf } from '../objects/index.js'
import { requireManagersForLabels, requireManagersForRollback, requireNodesForLabels } from './gates.js'
import { labelProblems } from './problems.js'

/** Refuses labels that an older node would ignore, and reports those that are misplaced or misspelt. */
export const labels: Feature = {
  admission: {
    requireManagers(view, { service }) {
      if (service)
        requireManagersForLabels(view, service, view.byName('service', service.annotations?.name ?? '')?.spec ?? null)
    },
    validateService(tx, { old, next, isRollback }) {
      if (isRollback) return requireManagersForRollback(tx, next.spec, old?.spec ?? null)
      requireManagersForLabels(tx, next.spec!, old?.spec ?? null)
      requireNodesForLabels(tx, next, old?.spec ?? null)
    },
    serviceWarnings: (_, { spec }) => ignoredLabelsOf(spec!).map(labelWarning),
  },
  problems: [labelProblems],
}
