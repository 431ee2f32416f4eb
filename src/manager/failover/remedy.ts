// The remedy for a volume whose labels do not ask for an automatic failover. The forecast and `shoal check` print it. Pure.
import type { Volume } from '#proto'
import { MAX_LOSS_LABEL, SIZE_LABEL, STANDBY_LABEL } from '../../common/index.js'
import { SHOAL_FILE } from '../../common/rules/project-labels.js'
import { type Remedy, remedy, step } from '../../common/rules/remedy.js'
import { stackOf } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { inProject, isProjectData, projectOfVolume } from '../problems/projects.js'
import { unfencedServiceText, VolumeIndex, wantsStandby } from '../volume-model/index.js'

export const FAILOVER_LABELS = `the labels ${SIZE_LABEL}, ${STANDBY_LABEL} and ${MAX_LOSS_LABEL}`

/** Whether services of several stacks mount the volume or group. A message about it must not name them. */
export const isSharedByStacks = (index: VolumeIndex, name: string): boolean =>
  new Set(index.services(name).map(({ service }) => stackOf(service.spec))).size > 1

/** Returns the steps that give a volume or group an automatic failover. They begin with what would make a deploy refuse it. */
export function failoverRemedy(view: ReadView, name: string, volume: Volume | null): Remedy {
  const index = new VolumeIndex(view)
  const labels = labelRemedy(view, name, volume)
  const unfenced = unfencedServiceText(index, name)
  if (!unfenced) return labels
  const cause = isSharedByStacks(index, name) ? 'a service that mounts it cannot be fenced' : unfenced
  return remedy(
    `${cause}, which rules out an automatic failover: first remove that setting, or the service's mounts of this data`,
    `then ${labels.remedy}`,
  )
}

function labelRemedy(view: ReadView, name: string, volume: Volume | null): Remedy {
  const hasStandby = volume !== null && wantsStandby(volume)
  if (!volume || !isProjectData(view, name))
    return remedy(`give the volume ${hasStandby ? `the label ${MAX_LOSS_LABEL}` : FAILOVER_LABELS}`)
  const pending = view.get('projectRecord', projectOfVolume(view, name))?.manifest?.pendingLabels ?? []
  if (pending.includes(MAX_LOSS_LABEL))
    return remedy(step`once the swarm has three managers, run \`shoal deploy\` in the project's directory`)
  // `protect --standby` leaves the labels of an existing standby alone.
  return inProject(
    hasStandby
      ? { text: `add \`${MAX_LOSS_LABEL}: 2m\` to x-shoal.volume_labels in ${SHOAL_FILE}` }
      : step`run \`shoal protect --standby\``,
  )
}
