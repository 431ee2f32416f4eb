import type { Service } from '#proto'
import type { Feature } from '../feature/index.js'
import { isAssignedByManagers, parseConstraint } from '../objects/index.js'
import { rejectedReportProblems } from './problems.js'

/** Reports what the leader has rejected of nodes' descriptions, and constraints that any worker can make itself meet. */
export const nodeReports: Feature = {
  admission: { serviceWarnings: (_, service) => engineLabelWarnings(service) },
  problems: [rejectedReportProblems],
}

/** Only for a new service, so that deployments do not repeat it. */
function engineLabelWarnings({ spec, previousSpec }: Service): string[] {
  if (previousSpec !== null || !spec?.task?.container?.secrets.length) return []
  const constraints = (spec.task.placement?.constraints ?? []).flatMap((text) => parseConstraint(text) ?? [])
  const label = constraints.find(({ key }) => key.toLowerCase().startsWith('engine.labels.'))
  if (!label || constraints.some(isAssignedByManagers)) return []
  return [
    `each node sets its own ${label.key}, so that constraint does not keep the service's secrets from a compromised worker: use a node label`,
  ]
}
