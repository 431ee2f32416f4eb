import { imagesOfTask } from '../../common/rules/task-images.js'
import { retainedProjectFiles, retainedSpecs } from '../objects/index.js'
import type { ReadView } from '../store/index.js'

/** The images that services name now, or that they or their stack would be rolled back to, whether or not they have tasks. */
export function imagesOfServices(view: Pick<ReadView, 'list'>): string[] {
  const images = retainedSpecs(view).flatMap((spec) => imagesOfTask(spec.task))
  return [...new Set([...images, ...retainedProjectFiles(view)])]
}
