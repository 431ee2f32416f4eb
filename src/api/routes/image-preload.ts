import type { FastifyInstance } from 'fastify'
import { invalid, notFound, ShoalError } from '../../common/index.js'
import type { ProgressMessage } from '../../runtime/index.js'
import type { ApiModules } from '../contract.js'
import { requestJsonLines } from '../node-proxy/json-lines.js'
import { progress } from '../progress.js'
import { list, type Query, text } from '../query.js'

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
    await proxy.permitImage(
      reference,
      nodes.map((n) => n.nodeId),
    )
    return progress(request, reply, async (onProgress, signal) => {
      const failed: string[] = []
      await Promise.all(
        nodes.map(async ({ nodeId, hostname }) => {
          const sums = new LayerProgress()
          try {
            const path = `/shoal/node/images?reference=${encodeURIComponent(reference)}&digest=${digest}`
            const connection = await proxy.connect(nodeId, signal)
            for await (const line of requestJsonLines(connection, 'POST', path, signal)) {
              if (typeof line.error === 'string') throw new ShoalError('unavailable', 'notFetched', line.error)
              const total = sums.note(line)
              if (total) onProgress({ id: hostname, ...total })
            }
            onProgress({ id: hostname, status: 'Has the image' })
          } catch (e) {
            signal.throwIfAborted()
            failed.push(hostname)
            onProgress({ id: hostname, status: `Failed: ${ShoalError.from(e).message}` })
          }
        }),
      )
      if (failed.length > 0)
        throw new ShoalError(
          'unavailable',
          'notDistributed',
          `${failed.length} of ${nodes.length} nodes did not get ${reference}: ${failed.join(', ')}`,
        )
    })
  })
}

/** Adds up the layers of a node, for one bar of progress. */
class LayerProgress {
  readonly #layers = new Map<string, { readonly current: number; readonly total: number }>()

  note(message: ProgressMessage): ProgressMessage | null {
    const { id, progressDetail } = message
    if (!id || message.status !== 'Downloading' || !progressDetail?.total) return null
    this.#layers.set(id, { current: progressDetail.current ?? 0, total: progressDetail.total })
    const all = [...this.#layers.values()]
    const sum = (key: 'current' | 'total'): number => all.reduce((n, l) => n + l[key], 0)
    return { status: 'Fetching', progressDetail: { current: sum('current'), total: sum('total') } }
  }
}
