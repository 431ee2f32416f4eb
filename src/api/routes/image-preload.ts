import type { FastifyInstance } from 'fastify'
import { invalid, notFound, ShoalError } from '../../common/index.js'
import type { ApiModules } from '../contract.js'
import { copyImage } from '../copy-image.js'
import { progress } from '../progress.js'
import { list, type Query, text } from '../query.js'
import { withStackLogin } from './distribution.js'

/**
 * Preloads images on nodes (docs/api.md). The manager authorizes the nodes to fetch the image, and has each fetch it
 * from whichever peers have it by then.
 */
export function registerImagePreload(app: FastifyInstance, m: ApiModules): void {
  app.post('/shoal/node/images', async (request, reply) => {
    const q = request.query as Query
    const reference = text(q, 'reference')
    return progress(request, reply, (onProgress, signal) =>
      m.cluster.fetchImage(reference, { digest: text(q, 'digest'), onProgress, signal }),
    )
  })

  app.post<{ Params: { name: string } }>('/shoal/node/stack-images/:name', async (request, reply) => {
    const reference = text(request.query as Query, 'reference')
    return progress(request, reply, async (_, signal) => {
      await withStackLogin(m, request, reference, (auth) => m.engine.images.pull(reference, { auth, signal }))
    })
  })

  app.post('/shoal/images/distribute', async (request, reply) => {
    const q = request.query as Query
    const reference = text(q, 'reference')
    if (reference === '') throw invalid('noReference', 'name the image with ?reference=')
    m.cluster.control() // throws the explanation if this node is no manager
    const proxy = m.cluster.nodeProxy()!
    const named = list(q, 'node').flatMap((n) => n.split(','))
    const all = proxy.nodes()
    for (const n of named)
      if (!all.some((x) => x.nodeId === n || x.hostname === n)) throw notFound('nodeNotFound', `node ${n} not found`)
    const nodes = all.filter((n) =>
      named.length === 0 ? n.isReady : named.includes(n.nodeId) || named.includes(n.hostname),
    )
    const { digest } = await proxy.queryImage(reference)
    if (digest === '')
      throw notFound(
        'noSuchImage',
        `No such image: ${reference}: no node has it; build, load or pull it on a manager first, or on a worker with the node label shoal.images=trusted`,
      )
    return progress(request, reply, async (onProgress, signal) => {
      const failed = await copyImage(proxy, { reference, digest, nodes, onProgress, signal })
      if (failed.length > 0)
        throw new ShoalError(
          'unavailable',
          'notDistributed',
          `${failed.length} of ${nodes.length} nodes did not get ${reference}: ${failed.join(', ')}`,
        )
    })
  })
}
