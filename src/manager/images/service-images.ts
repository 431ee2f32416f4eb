import { imagesOfTask } from '../../common/rules/task-images.js'
import { retainedSpecs, stackOf } from '../objects/index.js'
import { retainedProjectFiles } from '../project-policy/index.js'
import type { ReadView } from '../store/index.js'
import { revisionsWithPoints, VolumeIndex, wantsPoints } from '../volume-model/index.js'

/** The images that services name now, or that they or their stack would be rolled back to, also with data, whether or not they have tasks. */
export function imagesOfServices(view: ReadView): string[] {
  const index = new VolumeIndex(view)
  const stacks = view.list('volume').some(wantsPoints) ? new Set(view.list('service').map((s) => stackOf(s.spec))) : []
  const restorable = [...stacks].flatMap((stack) => revisionsWithPoints(view, stack, index))
  const specs = [...retainedSpecs(view), ...restorable.flatMap(({ services }) => services)]
  const images = specs.flatMap((spec) => imagesOfTask(spec.task))
  return [...new Set([...images, ...retainedProjectFiles(view)])]
}
