import type { LogListing } from '#proto'
import { ShoalError } from '../../common/index.js'
import { type Copy, compareCopies } from './copy-plan.js'
import type { NodeClient } from './node-client.js'
import { NodeScan, type ScanRecord } from './node-scan.js'

export interface MergeOptions {
  readonly pattern: string
  /** How many of its last lines each node sends; 0 for all. */
  readonly tail: number
  readonly onNodeFailure: (client: NodeClient, error: ShoalError) => void
}

/**
 * Scans one copy of each segment, and merges the nodes' lines by time. If a node fails or a copy is damaged, the scan starts
 * again with the other copies, and skips what it has yielded.
 */
export class MergedScan {
  readonly #listings: Map<NodeClient, LogListing>
  /** By segment id: the usable copies, the best first. */
  readonly #copies = new Map<string, Copy[]>()
  #lastKey = ''

  constructor(
    listings: ReadonlyMap<NodeClient, LogListing>,
    private readonly options: MergeOptions,
  ) {
    this.#listings = new Map(listings)
    for (const [{ nodeId }, { segments }] of listings)
      for (const segment of segments)
        this.#copies.set(
          segment.id,
          [...(this.#copies.get(segment.id) ?? []), { ...segment, nodeId }].sort(compareCopies),
        )
  }

  /** Yields batches of records, oldest first. */
  async *records(): AsyncGenerator<ScanRecord[]> {
    for (let isComplete = false; !isComplete;) {
      const attempt = new AbortController()
      try {
        isComplete = yield* this.#merge(attempt.signal)
      } finally {
        attempt.abort()
      }
    }
  }

  /** Returns false if it has to be repeated. */
  async *#merge(signal: AbortSignal): AsyncGenerator<ScanRecord[], boolean> {
    const yieldedKey = this.#lastKey
    let scans = this.#plan()
    for (;;) {
      const results = await Promise.all(scans.filter(({ head }) => !head).map((scan) => this.#fetch(scan, signal)))
      if (results.includes(false)) return false
      scans = scans.filter(({ head }) => head)
      if (scans.length === 0) return true
      const batch: ScanRecord[] = []
      for (let hasHeads = true; hasHeads;) {
        const scan = scans.reduce((a, b) => (b.head!.key < a.head!.key ? b : a))
        const record = scan.head!
        if (record.isDamaged && this.#useOtherCopy(record.source.segmentId)) {
          yield batch
          return false
        }
        if (record.isDamaged) batch.push(record)
        else if (record.key > yieldedKey && record.key !== this.#lastKey) {
          batch.push(record)
          this.#lastKey = record.key
        }
        scan.advance()
        hasHeads = scan.head !== null
      }
      yield batch
    }
  }

  #plan(): NodeScan[] {
    const { pattern, tail } = this.options
    return [...this.#listings].flatMap(([client, { segments, hasContainerLines }]) => {
      const segmentIds = segments.map(({ id }) => id).filter((id) => this.#copies.get(id)![0]?.nodeId === client.nodeId)
      return segmentIds.length > 0 || hasContainerLines ? new NodeScan(client, { segmentIds, pattern, tail }) : []
    })
  }

  /** Resolves to false if the node has failed. */
  async #fetch(scan: NodeScan, signal: AbortSignal): Promise<boolean> {
    try {
      await scan.fetch(signal)
      return true
    } catch (caught) {
      const error = ShoalError.from(caught)
      if (error.code === 'badPattern') throw error
      const { client } = scan
      for (const { id } of this.#listings.get(client)!.segments)
        this.#copies.set(
          id,
          this.#copies.get(id)!.filter(({ nodeId }) => nodeId !== client.nodeId),
        )
      this.#listings.delete(client)
      this.options.onNodeFailure(client, error)
      return false
    }
  }

  /** Gives up a damaged copy if another one is as long. */
  #useOtherCopy(segmentId: string): boolean {
    const [damaged, ...others] = this.#copies.get(segmentId) ?? []
    if (!damaged || others[0]?.bytes !== damaged.bytes) return false
    this.#copies.set(segmentId, others)
    return true
  }
}
