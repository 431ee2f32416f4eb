import type { Service } from '#proto'
import { type IgnoredLabel, ignoredLabels } from '../../common/rules/known-labels.js'
import { storedRemedy } from '../../common/rules/remedy.js'
import { ignoredLabelsOf, isJob, isJobTimeoutIgnored, JOB_TIMEOUT_LABEL } from '../objects/index.js'
import type { Problem, ProblemRule, Subject } from '../problems/contract.js'

/** Services and networks with a misplaced or misspelt label of Shoal's. */
export const labelProblems: ProblemRule = (view) => [
  ...view
    .list('service')
    .filter(({ spec, pendingDelete }) => spec && !pendingDelete)
    .flatMap((s) =>
      problemOf('service', s.spec!.annotations?.name, [...ignoredLabelsOf(s.spec!), ...ignoredTimeout(s)]),
    ),
  ...view
    .list('network')
    .flatMap(({ spec, pendingDelete }) =>
      pendingDelete
        ? []
        : problemOf('network', spec?.annotations?.name, ignoredLabels(spec?.annotations?.labels, 'network')),
    ),
]

function ignoredTimeout(service: Service): IgnoredLabel[] {
  if (!isJob(service) || !isJobTimeoutIgnored(service)) return []
  const remedy = `an earlier version has ignored its unit; to apply it, finalize the upgrade and run \`shoal service update ${service.spec?.annotations?.name}\`, which runs a job without a schedule again`
  return [{ cause: `label ${JOB_TIMEOUT_LABEL} has no effect`, remedy, isMistake: true }]
}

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
