import { unavailable } from '../../../common/index.js'
import { type Lease, parseReference } from '../../../runtime/index.js'
import { DownloadProxy } from '../../context/download-proxy.js'
import type { OptionalProxy } from '../../context/remote.js'
import type { GitStep, HttpStep, ImageStep, LocalStep } from '../../graph.js'
import type { StepRun } from '../deps.js'
import { withLock } from '../locks.js'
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
      return download(o, (proxy) => fetchFile(o, step, (n) => progress.status(step.filename, { current: n }), proxy))
    case 'git':
      return download(o, (proxy) => fetchRepository(o, step, proxy))
  }
}

/** Runs a download. Those of a deployer's stack run one at a time, each in a network namespace with the stack's policy. */
function download({ parts, signal }: StepRun, fetchTree: (proxy: OptionalProxy) => Promise<Tree>): Promise<Tree> {
  const { scope, engine, locks } = parts
  if (!scope) return fetchTree(undefined)
  return withLock(locks, 'downloads', signal, async () => {
    await using network = await engine.openBuildNetwork(scope.stack)
    await using proxy = await DownloadProxy.open(network)
    return await fetchTree(proxy).catch((cause: unknown) => {
      if (signal.aborted || proxy.failure === '') throw cause
      const rule = `A deployer's build reaches only the addresses that the tasks of stack ${scope.stack} reach`
      throw unavailable('downloadFailed', `${proxy.failure}. ${rule}`, {}, { cause })
    })
  })
}
