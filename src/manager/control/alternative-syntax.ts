import type { ServiceSpec } from '#proto'
import { AUTOSCALE_LABEL } from '../../common/autoscale.js'
import { versionNeededFor } from '../../common/features.js'
import { conflict } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import {
  EXTENDED_UNITS,
  extendedUnitLabels,
  hasFeature,
  hostnameOf,
  requireManagers,
  withRangeSteps,
} from '../objects/index.js'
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
 * @throws conflict `managersTooOld`, `nodeTooOld`
 */
export function checkAlternativeSyntax(view: ReadView, spec: ServiceSpec, stored: ServiceSpec | null): void {
  const known = alternativeValues(stored)
  const added = alternativeValues(spec).find((value) => !known.includes(value))
  if (added) requireManagers(view, 'alternative-syntax', added)
  checkExtendedUnits(view, spec, stored)
}

function checkExtendedUnits(view: ReadView, spec: ServiceSpec, stored: ServiceSpec | null): void {
  const [now, before] = [extendedUnitLabels(spec), extendedUnitLabels(stored)]
  for (const place of ['service', 'volumes'] as const) {
    const added = now[place].find((label) => !before[place].includes(label))
    if (!added) continue
    const what = `the unit of the label ${printable(added, 100)}`
    requireManagers(view, EXTENDED_UNITS, what)
    const older = place === 'volumes' && view.list('node').find((n) => n.description && !hasFeature(n, EXTENDED_UNITS))
    if (older)
      throw conflict(
        'nodeTooOld',
        `${what} needs ${versionNeededFor(EXTENDED_UNITS)} on all nodes: upgrade ${hostnameOf(older)}, or use a unit such as G, s, m or h`,
      )
  }
}
