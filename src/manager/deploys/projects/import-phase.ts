// The phase of a deployment that copies absolute paths into volumes (docs/internals/project-data.md, "Imports").
// Each request can be repeated, so a new leader starts it over.
import { type Deployment, DeploymentState, type PlannedImport } from '#proto'
import { conflict, ShoalError } from '../../../common/index.js'
import type { SourceContents } from '../../../common/rules/volume-source.js'
import { humanSize } from '../../../common/size.js'
import { clusterMs, isLostNode } from '../../objects/index.js'
import { deploymentPart, phaseNamed } from '../../project-policy/index.js'
import type { ReadView, Store } from '../../store/index.js'
import { type StopPlan, stopWriters } from '../../volume-model/index.js'
import { locateSourceForPhase } from '../../volumes/locate-source.js'
import { askNode, hostPathRoute, type NodeModules, pipeBetweenNodes, sourcePath } from './nodes.js'

/** How often the state of the cluster is checked, and the progress of a copy is stored, in ms. */
const POLL_MS = 200
const PROGRESS_MS = 5000
/** How long the tasks may take to stop, in ms. */
const STOP_TIMEOUT_MS = 10 * 60_000

type Modules = NodeModules & { readonly store: Store }

interface Attempt {
  readonly deployment: Deployment
  readonly signal: AbortSignal
  readonly report: (message: string) => Promise<void>
}

/**
 * Stops the tasks that mount the paths, and copies the paths. The new tasks stay pending.
 *
 * @throws conflict if the phase has failed; any other error if it should be repeated
 */
export async function importHostPaths(modules: Modules, attempt: Attempt): Promise<void> {
  const { store, clock } = modules
  const { id, project } = attempt.deployment
  for (const planned of project!.imports) {
    const abort = new AbortController()
    const check = (): void => {
      try {
        requireImportable(store.view(), id, planned)
      } catch (error) {
        abort.abort(error)
      }
    }
    check()
    using _timer = clock.every(POLL_MS, check)
    const own = { ...attempt, signal: AbortSignal.any([attempt.signal, abort.signal]) }
    try {
      await stopUsers(modules, own)
      await copy(modules, own, planned)
    } catch (caught) {
      attempt.signal.throwIfAborted()
      const cause: unknown = abort.signal.aborted ? abort.signal.reason : caught
      const { kind, code, message } = ShoalError.from(cause)
      if (code !== 'nodeRefused' && kind !== 'conflict') throw cause
      const { path, hostname } = planned
      throw conflict(
        'notImported',
        `failed to import ${path} from ${hostname}: ${message}\nNo service was changed, and the path is as it was.`,
      )
    }
  }
}

function requireImportable(view: ReadView, deploymentId: string, { nodeId, hostname, volume }: PlannedImport): void {
  if (view.get('deployment', deploymentId)?.state !== DeploymentState.DEPLOYMENT_RUNNING)
    throw conflict('deploymentEnded', 'the deployment has ended')
  if (isLostNode(view.get('node', nodeId))) throw conflict('nodeDown', `${hostname} is down`)
  locateSourceForPhase(view, volume)
}

async function stopUsers({ store, clock }: Modules, { deployment, signal, report }: Attempt): Promise<void> {
  const names = [...new Set(deployment.project!.imports.flatMap(({ services }) => services))]
  const planOf = (view: ReadView): StopPlan =>
    stopWriters(view, [deploymentPart(view, view.get('deployment', deployment.id)!, 'import')])
  const startedMs = clusterMs(phaseNamed(deployment, 'import')!.startedAt)
  while (planOf(store.view()).running.length > 0) {
    signal.throwIfAborted()
    await report(`Stopping ${names.join(', ')}`)
    await store.update((tx) => {
      for (const write of planOf(tx).writes) write(tx)
    })
    if (clusterMs(store.now()) - startedMs > STOP_TIMEOUT_MS)
      throw conflict('stopTimeout', `the tasks of ${names.join(', ')} have not stopped`)
    await clock.sleep(POLL_MS, signal)
  }
}

async function copy(modules: Modules, { signal, report }: Attempt, planned: PlannedImport): Promise<void> {
  const { store, clock } = modules
  const { path, volume: name, version, fileName: FileName } = planned
  const { node, volume } = locateSourceForPhase(store.view(), name)
  if (!node || !volume) throw conflict('volumeWithoutHome', `volume ${name} has no home`)
  const home = { nodeId: node.id, signal }
  const isInstalled = async (): Promise<boolean> =>
    (await askNode<SourceContents>(modules, { ...home, path: sourcePath(name) })).Version?.ID === version
  if (await isInstalled()) return
  const title = `Copying ${planned.hostname}:${path}`
  await report(title)
  let shownMs = clock.monotonic()
  const onBytes = (bytes: number): void => {
    if (clock.monotonic() - shownMs < PROGRESS_MS) return
    shownMs = clock.monotonic()
    report(`${title}: ${humanSize(bytes, 3)}`).catch(() => {})
  }
  const owner = new URLSearchParams({ volumeId: volume.id, generation: String(volume.generation) })
  const isLocal = node.id === planned.nodeId
  if (!isLocal)
    await pipeBetweenNodes(modules, {
      from: { nodeId: planned.nodeId, path: hostPathRoute(path, '/archive') },
      to: { nodeId: node.id, path: `${sourcePath(name)}/${version}?${owner}` },
      signal,
      onBytes,
    })
  await askNode(modules, {
    ...home,
    path: `${sourcePath(name)}/${version}/import?${owner}`,
    body: isLocal ? { FileName, HostPath: path } : { FileName, IsReceived: true },
    onLine: ({ progressDetail }) => onBytes((progressDetail as { current?: number } | undefined)?.current ?? 0),
  })
  if (!(await isInstalled())) throw new Error('the connection ended before the copy')
}
