// The conversions of deployments in progress, which come before the services have their new mounts. Pure.

import { type Deployment, DeploymentState, PhaseState, type PlannedConversion } from '#proto'
import { STACK_LABEL } from '../../common/rules/stack-label.js'
import type { ReadView } from '../objects/store-contract.js'
import { operationPhaseState } from '../project-policy/index.js'

type View = Pick<ReadView, 'list'>

const cache = new WeakMap<readonly Deployment[], readonly Deployment[]>()

/** The deployments in progress that have conversions. */
export function convertingDeployments(view: View): readonly Deployment[] {
  const all = view.list('deployment')
  return cache.getOrInsertComputed(all, () =>
    all.filter((d) => d.state === DeploymentState.DEPLOYMENT_RUNNING && d.project?.conversions.length),
  )
}

const concerns = ({ name, regrouped }: PlannedConversion, volume: string): boolean =>
  name === volume || regrouped.includes(volume)

/** Whether a deployment converts the volume or group, so that nobody has to be asked to. */
export const isConversionPlanned = (view: View, name: string): boolean =>
  convertingDeployments(view).some(({ project }) => project!.conversions.some((c) => concerns(c, name)))

/** The group and the size that a deployment is giving the volume or group. They count before those of its mounts. */
export function plannedLabels(view: View, name: string): Readonly<Record<string, string>> | undefined {
  for (const deployment of convertingDeployments(view)) {
    const { stack, project } = deployment
    const hasBegun =
      (operationPhaseState(deployment, 'conversion') ?? PhaseState.PHASE_PENDING) !== PhaseState.PHASE_PENDING
    const conversion = hasBegun && project!.conversions.find((c) => concerns(c, name))
    if (conversion) return { ...conversion.labels, [STACK_LABEL]: stack }
  }
  return undefined
}

/** The volumes that deployments take into or out of groups. No service may mount them yet. */
export const plannedMembers = (view: View): string[] =>
  convertingDeployments(view).flatMap(({ project }) => project!.conversions.flatMap(({ regrouped }) => regrouped))
