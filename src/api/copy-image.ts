import { ShoalError } from '../common/index.js'
import { requestJsonLines } from '../common/json-lines-request.js'
import type { NodeProxy } from '../manager/index.js'
import type { OnProgress, ProgressMessage } from '../runtime/index.js'

interface ImageCopy {
  readonly reference: string
  readonly digest: string
  readonly nodes: readonly { readonly nodeId: string; readonly hostname: string }[]
  readonly onProgress: OnProgress
  readonly signal: AbortSignal
}

/** Has each node fetch an image from its peers. Returns the host names of those that have failed. */
export async function copyImage(
  proxy: NodeProxy,
  { reference, digest, nodes, onProgress, signal }: ImageCopy,
): Promise<string[]> {
  await proxy.permitImage(
    reference,
    nodes.map((n) => n.nodeId),
  )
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
  return failed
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
