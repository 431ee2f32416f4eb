// The routes that gateways get before their services do, in a deployment's phase "domains" and after it. Pure.
import { type Deployment, DeploymentState, PhaseState, type Service, type ServiceSpec, StepState } from '#proto'
import { usesGateway } from '../objects/index.js'
import { phaseNamed } from '../project-policy/index.js'
import type { ReadView } from '../store/index.js'

/** Whether the deployment has begun the phase, and still runs. */
export function announcesRoutes(deployment: Deployment | null): boolean {
  const state = deployment?.state === DeploymentState.DEPLOYMENT_RUNNING && phaseNamed(deployment, 'domains')?.state
  return state === PhaseState.PHASE_RUNNING || state === PhaseState.PHASE_SUCCEEDED
}

/** Returns the services that are about to get their first domains, with the specifications that have those. */
export const announcedServices = (view: ReadView): (Service & { readonly spec: ServiceSpec })[] =>
  view
    .list('deployment')
    .filter(announcesRoutes)
    .flatMap(({ id }) => view.list('deploymentStep').filter((step) => step.id.startsWith(`${id}/`)))
    .flatMap(({ name, spec, state }) => {
      const service = state === StepState.STEP_PENDING ? view.byName('service', name) : null
      return service && spec && usesGateway({ spec }) && !usesGateway(service) ? { ...service, spec } : []
    })
