import { type IgnoredLabel, ignoredLabels } from '../../common/rules/known-labels.js'
import { storedRemedy } from '../../common/rules/remedy.js'
import { ignoredLabelsOf } from '../objects/index.js'
import type { Problem, ProblemRule, Subject } from '../problems/contract.js'

/** Services and networks with a misplaced or misspelt label of Shoal's. */
export const labelProblems: ProblemRule = (view) => [
  ...view
    .list('service')
    .filter(({ spec, pendingDelete }) => spec && !pendingDelete)
    .flatMap((s) => problemOf('service', s.spec!.annotations?.name, ignoredLabelsOf(s.spec!))),
  ...view
    .list('network')
    .flatMap(({ spec, pendingDelete }) =>
      pendingDelete
        ? []
        : problemOf('network', spec?.annotations?.name, ignoredLabels(spec?.annotations?.labels, 'network')),
    ),
]

function problemOf(type: Subject['type'], name: string | undefined, labels: readonly IgnoredLabel[]): Problem[] {
  const [first, ...others] = labels.filter((label) => label.isMistake)
  if (!first) return []
  const more =
    others.length > 0 ? `, nor ${others.length === 1 ? 'has one other' : `have ${others.length} others`}` : ''
  return [
    {
      kind: 'label_ignored',
      subject: { type, name: name ?? '' },
      cause: first.cause + more,
      ...storedRemedy(first.remedy),
    },
  ]
}
