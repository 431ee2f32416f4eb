import { StepState } from '#proto'
import { effectiveConstraints, matchesConstraints } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { sampleTask, volumeUses } from './uses.js'
import type { VolumeIndex } from './volume-index.js'

/** The constraints that the home of a new group has to meet, also those of services that wait for their dependencies. */
export function groupConstraints(view: ReadView, index: VolumeIndex, group: string): string[] {
  const waiting = view
    .list('deploymentStep')
    .filter(({ state, spec }) => state === StepState.STEP_PENDING && spec !== null)
    .filter((step) => volumeUses(sampleTask(step)).some((use) => use.group === group))
  const nodes = view.list('node')
  const lists = [
    ...index.services(group).map(({ service }) => effectiveConstraints(service, nodes)),
    ...waiting.map(({ spec }) => effectiveConstraints({ spec, quotaConstraints: [] }, nodes)),
  ]
  return lists.filter((constraints) => nodes.some((node) => matchesConstraints(constraints, node))).flat()
}
