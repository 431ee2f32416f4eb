// Whether a cutover would break the minimum of a service (docs/reference/availability.md, "Minimum availability"). Pure.
import { hasMinAvailable, MIN_AVAILABLE_LABEL, minAvailable, replicaCount } from '../../objects/index.js'
import type { ProjectPlan } from '../projects/plan.js'
import { specsWith } from '../projects/removals.js'
import { nameOf, serviceNamed } from '../stacks/steps.js'
import type { RehearsalInput } from './rehearsal-plan.js'

/** Says which service with a minimum the planned cutover would stop; "" if there is none. */
export function minimumObstacle({ view, request: { stack }, steps }: RehearsalInput, { json }: ProjectPlan): string {
  if (!json.Rehearsal?.RestoresData) return ''
  // The label of the new release decides, so that a deploy can lower it.
  for (const spec of specsWith(view, stack, steps, 'spec')) {
    const running = serviceNamed(view, stack, nameOf(spec))
    const service = running && { ...running, spec }
    if (!service || !hasMinAvailable(service) || service.halt?.all) continue
    const minimum = minAvailable(service, replicaCount(view, service))
    if (minimum && !json.Rehearsal.KeptServices?.includes(nameOf(spec)))
      return `a cutover would stop ${nameOf(spec)}, which has ${MIN_AVAILABLE_LABEL}=${minimum}`
  }
  return ''
}
