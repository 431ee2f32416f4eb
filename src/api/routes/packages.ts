import type { FastifyInstance } from 'fastify'
import type { PackageJson } from '../../common/api/package.js'
import { invalid, notFound, ShoalError, unavailable } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import type { ApiModules } from '../contract.js'
import { getFromNode, putToNode } from '../node-proxy/node-request.js'
import { type Query, text } from '../query.js'
import { bodyOf, clientGone } from '../streams.js'

type ByDigest = { Params: { digest: string } }

/** How long the copy to one node may take, in ms: as long as a download from an apt source. */
const COPY_TIMEOUT_MS = 15 * 60_000
/** How often a copy is tried if its connection is lost, and the delay between attempts in ms. */
const COPY_RETRY = { attempts: 4, delayMs: 3000 } as const

/** The routes that bring the packages of `shoal swarm upgrade --package` to the nodes (docs/api.md). They install nothing. */
export function registerPackages(app: FastifyInstance, m: ApiModules): void {
  app.get<ByDigest>('/shoal/node/packages/:digest', ({ params }) => m.packageUploads.inspect(params.digest))

  app.put<ByDigest>('/shoal/node/packages/:digest', async (request): Promise<PackageJson> => {
    const sizeBytes = Number(request.headers['content-length'])
    if (!sizeBytes || request.hasJson)
      throw invalid('badPackage', 'the request has no package: send the file as its body, with a Content-Length')
    return m.packageUploads.store(request.params.digest, sizeBytes, bodyOf(request))
  })

  app.post<ByDigest>('/shoal/swarm/packages/:digest/copy', async (request): Promise<PackageJson> => {
    // If this node is not a manager, this throws the explanation.
    m.cluster.control()
    const nodeId = text(request.query as Query, 'node')
    const node = m.cluster
      .nodeProxy()
      ?.nodes()
      .find((candidate) => candidate.nodeId === nodeId)
    if (!node) throw notFound('nodeNotFound', `node "${printable(nodeId, 64)}" not found: give the full ID of a node`)
    const uploaded = await m.packageUploads.inspect(request.params.digest)
    const signal = AbortSignal.any([clientGone(request), AbortSignal.timeout(COPY_TIMEOUT_MS)])
    await copyWithRetry(m, uploaded, nodeId, signal).catch((cause: unknown) => {
      const reason = printable(ShoalError.from(cause).message, 600)
      throw unavailable('copyFailed', `failed to copy the package to node ${node.hostname}: ${reason}`, {}, { cause })
    })
    return uploaded
  })
}

/** Repeats a copy whose connection is lost, as when the node reconnects to another manager. A node's refusal is final. */
async function copyWithRetry(m: ApiModules, uploaded: PackageJson, nodeId: string, signal: AbortSignal): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await copyToNode(m, uploaded, nodeId, signal)
    } catch (caught) {
      const { code, message } = ShoalError.from(caught)
      if (code === 'nodeRefused' || signal.aborted || attempt === COPY_RETRY.attempts) throw caught
      m.logger.warn('failed to copy a package, retrying', { nodeId, error: message })
    }
    await m.clock.sleep(COPY_RETRY.delayMs, signal)
  }
}

/** Sends a package to a node, unless the node has it. */
async function copyToNode(
  m: ApiModules,
  { Digest, Size }: PackageJson,
  nodeId: string,
  signal: AbortSignal,
): Promise<void> {
  const path = `/shoal/node/packages/${Digest}`
  try {
    await getFromNode(m, nodeId, path, signal)
  } catch (caught) {
    if (ShoalError.from(caught).fields.status !== 404) throw caught
    await putToNode(m, { nodeId, path, sizeBytes: Size, open: () => m.packageUploads.read(Digest) }, signal)
  }
}
