import { unavailable } from '../../../common/index.js'
import { type Lease, parseReference } from '../../../runtime/index.js'
import { DownloadProxy } from '../../context/download-proxy.js'
import type { OptionalProxy } from '../../context/remote.js'
import type { GitStep, HttpStep, ImageStep, LocalStep } from '../../graph.js'
import type { StepRun } from '../deps.js'
import type { StepQueues } from '../step-queue.js'
import type { Tree } from '../tree.js'
import type { StepProgress } from '../vertices.js'
import { fetchRepository } from './git.js'
import { fetchFile } from './http.js'
import { openImage } from './image.js'
import { receive } from './local.js'

type FetchTree = (proxy: OptionalProxy) => Promise<Tree>

/** Gets files that come from outside of the build. */
export async function openSource(
  o: StepRun,
  step: ImageStep | LocalStep | HttpStep | GitStep,
  { lease, progress, queues }: { readonly lease: Lease; readonly progress: StepProgress; readonly queues: StepQueues },
): Promise<Tree> {
  const download = (fetchTree: FetchTree): Promise<Tree> => {
    const { scope, clock } = o.parts
    if (!scope) return fetchTree(undefined)
    const queued = { name: step.name, signal: o.signal, onWait: progress.waitReporter(clock) }
    return queues.downloads.run(queued, () => downloadForStack(o, scope.stack, fetchTree))
  }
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
      return download((proxy) => fetchFile(o, step, (n) => progress.status(step.filename, { current: n }), proxy))
    case 'git':
      return download((proxy) => fetchRepository(o, step, proxy))
  }
}

/** Runs a deployer's download in a network namespace with the stack's policy. */
async function downloadForStack({ parts, signal }: StepRun, stack: string, fetchTree: FetchTree): Promise<Tree> {
  await using network = await parts.engine.openBuildNetwork(stack)
  await using proxy = await DownloadProxy.open(network)
  return await fetchTree(proxy).catch((cause: unknown) => {
    if (signal.aborted || proxy.failure === '') throw cause
    const rule = `A deployer's build reaches only the addresses that the tasks of stack ${stack} reach`
    throw unavailable('downloadFailed', `${proxy.failure}. ${rule}`, {}, { cause })
  })
}
