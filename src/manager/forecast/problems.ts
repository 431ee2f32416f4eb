import type { Service } from '#proto'
import { storedRemedy } from '../../common/rules/remedy.js'
import { mustSurviveHost } from '../../common/rules/survive-label.js'
import { millis } from '../objects/index.js'
import { serviceName } from '../placement/placement-labels.js'
import type { Problem, ProblemRule } from '../problems/contract.js'
import { nodeFailure, problemKey } from '../problems/problem-key.js'
import { homeUses, sampleTask } from '../volume-model/index.js'
import { isSilent } from './baseline.js'

export const mustSurvive = ({ spec, pendingDelete }: Service): boolean =>
  !pendingDelete && mustSurviveHost(spec?.annotations?.labels)

/** The risks that the leader has stored. */
export const survivalProblems: ProblemRule = (view) =>
  view.list('service').flatMap((service): Problem[] => {
    if (!service.survivalRisk || !mustSurvive(service)) return []
    const { cause, remedy, since } = service.survivalRisk
    return [
      {
        kind: 'would_not_survive',
        subject: { type: 'service', name: serviceName(service) },
        cause,
        ...storedRemedy(remedy),
        sinceMs: millis(since),
        causedBy: homeUses(view, sampleTask(service)).map(({ name }) =>
          problemKey({ kind: 'protection_lost', subject: { type: 'volume', name } }),
        ),
        likelyCausedBy: view
          .list('node')
          .filter(isSilent)
          .flatMap(({ id }) => nodeFailure(id)),
      },
    ]
  })
