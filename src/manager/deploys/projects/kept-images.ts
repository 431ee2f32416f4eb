// Which images of projects the managers keep (docs/internals/image-distribution.md, "Kept images"). Pure.

import { standbyIntervalMs } from '../../../common/index.js'
import { imagesOfTask } from '../../../common/rules/task-images.js'
import { hasOutsideRegistry } from '../../forecast/image-reasons.js'
import { fullTag } from '../../images/stored-tags.js'
import { isGlobal } from '../../objects/index.js'
import { retainedProjectFiles } from '../../project-policy/index.js'
import type { ReadView } from '../../store/index.js'
import { servicesOf } from '../stacks/steps.js'
import { mountsOf } from './record.js'

/** The images that a stack's replacement tasks may need in a failover. Empty unless its mounts ask for a standby. */
export function failoverImages(view: ReadView, stack: string): string[] {
  const services = servicesOf(view, stack)
  const mounts = services.flatMap(({ spec }) => mountsOf(spec))
  if (!mounts.some(({ volumeLabels }) => standbyIntervalMs(volumeLabels) > 0)) return []
  return [...new Set(services.flatMap((service) => (isGlobal(service) ? [] : imagesOfTask(service.spec?.task))))]
}

/** Whether no registry outside the swarm has the image, as after a build. */
export const isOnlyInSwarm = (view: ReadView, reference: string): boolean =>
  Boolean(view.get('imageTag', fullTag(reference))) || !hasOutsideRegistry(view, reference)

/** The images that every manager keeps: project files, and the failover images that no registry outside the swarm has. */
export function managerImages(view: ReadView): string[] {
  const irreplaceable = view
    .list('projectRecord')
    .flatMap(({ id }) => failoverImages(view, id))
    .filter((reference) => isOnlyInSwarm(view, reference))
  return [...new Set([...retainedProjectFiles(view), ...irreplaceable])]
}
