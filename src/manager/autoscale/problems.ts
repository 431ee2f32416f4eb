import { remedy, step } from '../../common/rules/remedy.js'
import { autoscalePolicy, millis } from '../objects/index.js'
import type { Problem, ProblemRule } from '../problems/contract.js'
import { projectOf } from '../problems/projects.js'

/** Services that have needed more than their maximum for some minutes. */
export const autoscaleProblems: ProblemRule = (view) =>
  view.list('service').flatMap((service): Problem | [] => {
    const since = service.autoscale?.atMaximumSince
    const policy = since && !service.pendingDelete && !service.halt?.all ? autoscalePolicy(service) : null
    if (!since || !policy) return []
    const name = service.spec?.annotations?.name ?? service.id
    const { min, max, cpuPercent } = policy
    return {
      kind: 'autoscale_at_maximum',
      subject: { type: 'service', name },
      cause: `is at its autoscaling maximum of ${max}, and its CPU usage stays above the target of ${cpuPercent}%`,
      ...remedy(
        step`see shoal service explain ${name}`,
        projectOf(service)
          ? 'to allow more, raise `max` in its label shoal.autoscale in the Compose file, and deploy again'
          : step`to allow more: shoal service update --autoscale min=${min},max=${2 * max},cpu=${cpuPercent} ${name}`,
      ),
      sinceMs: millis(since),
    }
  })
