import { type Lease, parseReference } from '../../../runtime/index.js'
import type { GitStep, HttpStep, ImageStep, LocalStep } from '../../graph.js'
import type { StepRun } from '../deps.js'
import type { Tree } from '../tree.js'
import type { StepProgress } from '../vertices.js'
import { fetchRepository } from './git.js'
import { fetchFile } from './http.js'
import { openImage } from './image.js'
import { receive } from './local.js'

/** Gets files that come from outside of the build. */
export async function openSource(
  o: StepRun,
  step: ImageStep | LocalStep | HttpStep | GitStep,
  lease: Lease,
  progress: StepProgress,
): Promise<Tree> {
  switch (step.kind) {
    case 'image':
      progress.isCached = true
      return openImage(o, step, lease, () => {
        progress.isCached = false
        progress.status(`resolve ${parseReference(step.reference).path}`, {})
      })
    case 'local': {
      let bytes = 0
      const what = `transferring ${step.folder}`
      const tree = await receive(o, step, (n) => {
        bytes += n
        progress.status(what, { current: bytes })
      })
      progress.status(what, { current: bytes }, true)
      return tree
    }
    case 'http':
      return fetchFile(o, step, (bytes) => progress.status(step.filename, { current: bytes }))
    case 'git':
      return fetchRepository(o, step)
  }
}
