import type { ServiceSpec } from '#proto'
import { AUTOSCALE_LABEL } from '../../common/rules/autoscale.js'
import { requireManagers, withRangeSteps } from '../objects/index.js'
import type { ReadView } from '../store/index.js'

/** The values of a spec that older managers can read only in another syntax. */
function alternativeValues(spec: ServiceSpec | null): string[] {
  const labels = spec?.annotations?.labels ?? {}
  const volumes = (spec?.task?.container?.mounts ?? []).map((mount) => mount.volumeLabels)
  const schedules = [spec?.schedule?.cron, ...volumes.flatMap((v) => [v['shoal.backup'], v['shoal.backup.verify']])]
  const found = schedules.filter((cron) => cron && withRangeSteps(cron) !== cron).map((c) => `the schedule "${c}"`)
  const { [AUTOSCALE_LABEL]: policy = '', 'shoal.placement': strategy = '' } = labels
  if (/[^,\s]\s+[^,\s]/.test(policy)) found.push(`${AUTOSCALE_LABEL} with spaces for commas`)
  if (strategy !== strategy.toLowerCase()) found.push('shoal.placement with capital letters')
  return found
}

/**
 * Refuses a new value that an older manager could not read once it is the leader.
 *
 * @throws conflict `managersTooOld`
 */
export function checkAlternativeSyntax(view: ReadView, spec: ServiceSpec, stored: ServiceSpec | null): void {
  const known = alternativeValues(stored)
  const added = alternativeValues(spec).find((value) => !known.includes(value))
  if (added) requireManagers(view, 'alternative-syntax', added)
}
