import { isProjectFiles } from '../../common/rules/project-files.js'
import { mountedImages } from '../../common/rules/task-images.js'
import { retainedSpecs } from '../objects/retained-specs.js'
import type { ReadView } from '../objects/store-contract.js'

/**
 * The images of the project files that services or any stored revisions mount. They are kept for longer than other
 * images, which can be pulled or built again.
 */
export function retainedProjectFiles(view: Pick<ReadView, 'list'>): string[] {
  const mounted = retainedSpecs(view, { allRevisions: true }).flatMap((spec) => mountedImages(spec.task))
  return [...new Set(mounted)].filter(isProjectFiles)
}
