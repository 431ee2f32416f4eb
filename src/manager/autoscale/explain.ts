import type { AutoscaleDecision, Service } from '#proto'
import { timeText } from '../../common/index.js'
import { AUTOSCALE_LABEL } from '../../common/rules/autoscale.js'
import { autoscalePolicy, desiredReplicas, millis, reservedCpus } from '../objects/index.js'

/** The lines of `service explain` about autoscaling: the policy, then the stored decisions, oldest first. */
export function autoscaleRemarks(service: Service): string[] {
  const policy = autoscalePolicy(service)
  if (!policy)
    return service.spec?.annotations?.labels[AUTOSCALE_LABEL] === undefined
      ? []
      : [`not autoscaled: its label ${AUTOSCALE_LABEL} was set on a version without autoscaling; update the service`]
  const { min, max, cpuPercent } = policy
  return [
    `autoscaled between ${min} and ${max} replicas, now ${desiredReplicas(service)}; the target is ${cpuPercent}% of ${reservedCpus(service.spec)} reserved CPUs`,
    ...service.autoscale!.decisions.map(decisionText),
  ]
}

/** "2026-01-02T03:04:05Z scaled from 2 to 5: CPU 150% (target 60%; tasks: 2 measured): above the target, ..." */
export function decisionText(d: AutoscaleDecision): string {
  const action = d.from === d.to ? `stays at ${d.to}` : `scaled from ${d.from} to ${d.to}`
  const tasks = [
    `${d.measuredTasks} measured`,
    ...(d.startingTasks > 0 ? [`${d.startingTasks} starting`] : []),
    ...(d.missingTasks > 0 ? [`${d.missingTasks} without figures`] : []),
  ].join(', ')
  const cpu = d.cpuPercent === null ? 'unknown' : `${d.cpuPercent}%`
  // A change by an update has no target and no figures.
  const figures = d.targetPercent > 0 ? `CPU ${cpu} (target ${d.targetPercent}%; tasks: ${tasks}): ` : ''
  return `${timeText(millis(d.time))} ${action}: ${figures}${d.reason}`
}
