import { Readable } from 'node:stream'
import type { FastifyRequest } from 'fastify'
import { NodeRole, NodeState } from '#proto'
import { diskUsageAt } from '../common/disk-usage.js'
import { forbidden, invalid, isStackPattern } from '../common/index.js'
import { STACK_IMAGE_DOMAIN, stackOfImage } from '../common/rules/stack-image.js'
import type { OnProgress } from '../runtime/index.js'
import type { Scope } from './access/index.js'
import { limitArchive, type ManagerDisk } from './archive-limit.js'
import { reportObjects } from './audit/report.js'
import type { ApiModules } from './contract.js'
import { copyImage } from './copy-image.js'
import { type Query, text } from './query.js'
import { bodyOf } from './streams.js'

/**
 * `POST /images/load` for a deployer. The other managers get the images too, so that a deploy does not depend on this one,
 * and a tag means the same on all of them.
 */
export async function loadStackImages(
  m: ApiModules,
  request: FastifyRequest,
  {
    scope,
    onProgress,
    signal,
  }: { readonly scope: Scope; readonly onProgress: OnProgress; readonly signal: AbortSignal },
): Promise<void> {
  if (text(request.query as Query, 'platform') !== '')
    throw invalid('badParameter', 'a deployer cannot choose the platform of a load: give --platform to "docker save"')
  const authorize = (names: readonly string[]): void => {
    reportObjects(
      request,
      names.map((name) => ({ name, stack: stackOfImage(name) ?? '' })),
    )
    requireOwnNames(scope, names)
  }
  const archive = Readable.from(limitArchive(bodyOf(request), await managerDisks(m)), { objectMode: false })
  const loaded = await m.engine.images.load(archive, { onProgress, authorize })
  // A load does not set the time of the last tag, by which garbage collection spares new images until their deploy.
  for (const name of loaded) await m.engine.images.tag(name, name)
  const proxy = m.cluster.nodeProxy()!
  const nodes = otherManagers(m)
  for (const reference of nodes.length > 0 ? loaded : []) {
    const { digest } = (await m.engine.images.get(reference)).manifest!
    const failed = await copyImage(proxy, { reference, digest, nodes, onProgress, signal })
    if (failed.length > 0) onProgress({ stream: `WARNING: failed to copy ${reference} to ${failed.join(', ')}\n` })
  }
}

/** The other managers that are ready. */
export function otherManagers({ cluster }: ApiModules): { readonly nodeId: string; readonly hostname: string }[] {
  const isOtherManager = (id: string): boolean =>
    id !== cluster.state().nodeId && cluster.view().get('node', id)?.role === NodeRole.MANAGER
  return cluster
    .nodeProxy()!
    .nodes()
    .filter(({ nodeId, isReady }) => isReady && isOtherManager(nodeId))
}

/** The disks of the managers that are up. Other managers report their usage only in steps. */
export async function managerDisks(m: ApiModules): Promise<ManagerDisk[]> {
  const own = await diskUsageAt(m.facts.dataRoot)
  return m.cluster
    .view()
    .list('node')
    .flatMap(({ id, role, status, description }) => {
      if (role !== NodeRole.MANAGER || status?.state === NodeState.NODE_DOWN || !description?.disk) return []
      const { totalBytes, usedPercent } = description.disk
      const reportedBytes = totalBytes * (1 - usedPercent / 100)
      const freeBytes = id === m.cluster.state().nodeId ? Math.min(own.availableBytes, reportedBytes) : reportedBytes
      return { hostname: description.hostname, totalBytes, freeBytes }
    })
}

function requireOwnNames(scope: Scope, names: readonly string[]): void {
  const other =
    names.length === 0 ? 'an image without a name' : names.find((name) => !scope.deploys(stackOfImage(name) ?? ''))
  if (other === undefined) return
  const { user, stacks } = scope.caller
  const stack = stacks.length === 1 && !isStackPattern(stacks[0]!) ? stacks[0] : 'STACK'
  throw forbidden(
    'otherStack',
    `user ${user} may load only images of their stacks (${stacks.join(', ')}), and the archive has ${other}: tag and save it as ${STACK_IMAGE_DOMAIN}/${stack}/NAME:TAG. Nothing was loaded`,
  )
}
