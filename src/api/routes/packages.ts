import type { FastifyInstance } from 'fastify'
import { withAnySignal } from '../../common/abort.js'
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
    const signals = [clientGone(request), AbortSignal.timeout(COPY_TIMEOUT_MS)]
    await withAnySignal(signals, (signal) => copyToNode(m, uploaded, nodeId, signal)).catch((cause: unknown) => {
      const reason = printable(ShoalError.from(cause).message, 600)
      throw unavailable('copyFailed', `failed to copy the package to node ${node.hostname}: ${reason}`, {}, { cause })
    })
    return uploaded
  })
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
