import type { FindImageResponse, ImageSource as Sender } from '#proto'
import { type Clock, digestOf, notFound, ShoalError, unavailable, unlessAborted } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { type Descriptor, type Digest, type FetchedManifest, fetched, type ImageSource } from '../../runtime/index.js'
import { ChunkedDownload, type ChunkFetcher } from './chunked-download.js'
import { hedgedRequest } from './hedged-request.js'
import {
  CHUNK_BYTES,
  FETCHERS_PER_SOURCE,
  HEDGE_DELAY_MS,
  READ_AHEAD_CHUNKS,
  SOURCE_POLL_INTERVAL_MS,
  STALL_TIMEOUT_MS,
} from './options.js'
import type { PeerClient } from './peer-client.js'

/** The largest manifest or configuration. Clients of registries have the same limit. */
const DOCUMENT_BYTES_MAX = 16 * 1024 * 1024

/** What the transfer of one image needs. */
export interface SourceModules {
  readonly clock: Clock
  readonly logger: Logger
  readonly connect: (sender: Sender, image: Digest) => PeerClient
  /** Asks the managers again for nodes, except those to avoid, and which of the present sources are down. */
  readonly find: (avoid: readonly string[], sourceIds: readonly string[]) => Promise<FindImageResponse>
}

/** One image that other nodes have. Everything that they send is verified, here or while it is unpacked. */
export class PeerImageSource implements ImageSource {
  readonly isUnpublished: boolean
  readonly #peers = new Map<string, PeerClient>()
  /** The nodes that sent chunks of each layer, by the layer's digest. */
  readonly #senders = new Map<Digest, Set<string>>()
  readonly #sentBytes = new Map<string, number>()
  readonly #avoid = new Set<string>()
  /** The requests in flight, with their nodes. */
  readonly #requests = new Map<AbortController, string>()
  /** For each layer that is being fetched: its fetchers, with their nodes. */
  readonly #fetchers = new Set<Map<ChunkFetcher, string>>()
  /** The layer that its reader abandoned as corrupt. */
  #suspect: Digest | null = null
  /** Set after corrupt data, so that the next corrupt layer identifies its sender. */
  #singleSourcePerLayer = false

  constructor(
    private found: FindImageResponse,
    private readonly deps: SourceModules,
  ) {
    this.isUnpublished = !found.isPublished
  }

  /** Bytes of layers that each node has sent. */
  get sent(): Readonly<Record<string, number>> {
    return Object.fromEntries([...this.#sentBytes].map(([id, bytes]) => [this.#peer(id).name, bytes]))
  }

  /** The nodes from which chunks are being fetched now. */
  get senders(): readonly string[] {
    return [...new Set([...this.#fetchers].flatMap((fetchers) => [...fetchers.values()]))]
  }

  close(): void {
    for (const peer of this.#peers.values()) peer.close()
  }

  async manifest(
    reference: string,
    signal?: AbortSignal,
    known?: (digest: Digest) => Promise<Uint8Array | null>,
  ): Promise<FetchedManifest> {
    const digest = reference.startsWith('sha256:') ? reference : this.found.digest
    return fetched((await known?.(digest)) ?? (await this.#document(digest, signal)), digest, '')
  }

  smallBlob(d: Descriptor, signal?: AbortSignal): Promise<Uint8Array> {
    return this.#document(d.digest, signal)
  }

  /** Gets a small blob. Any node will do, and if the known ones have failed the managers may know others. */
  async #document(digest: Digest, signal?: AbortSignal): Promise<Uint8Array> {
    const failed = new Set<string>()
    const from = (peer: PeerClient) => async (hedgeSignal: AbortSignal) => {
      try {
        const data = await this.#request(peer, hedgeSignal, (s) => peer.document(digest, DOCUMENT_BYTES_MAX, s))
        if (digestOf(data) === digest) return data
        this.#excludePeer(peer, digest)
        throw notFound('blobMissing', `node ${peer.name} sent corrupt data for ${digest}`)
      } catch (e) {
        failed.add(peer.nodeId)
        throw e
      }
    }
    let failure: unknown = notFound('blobMissing', `no node has ${digest}`)
    for (;;) {
      const peers = this.#usable().filter((p) => !failed.has(p.nodeId))
      using _poll = this.deps.clock.every(
        SOURCE_POLL_INTERVAL_MS,
        () => void this.#refreshSources(failed).catch(() => {}),
      )
      try {
        if (peers.length === 0) throw failure
        return await hedgedRequest(this.deps.clock, peers.map(from), HEDGE_DELAY_MS, signal)
      } catch (e) {
        signal?.throwIfAborted()
        failure = e
        await this.#refreshSources(failed)
        if (this.#usable().every((p) => failed.has(p.nodeId))) throw failure
      }
    }
  }

  /** Sends a request that also ends when the managers report the node as down. */
  async #request<T>(peer: PeerClient, signal: AbortSignal, send: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const down = new AbortController()
    this.#requests.set(down, peer.nodeId)
    try {
      return await unlessAborted(send(AbortSignal.any([signal, down.signal])), down.signal)
    } finally {
      this.#requests.delete(down)
    }
  }

  #usable(): PeerClient[] {
    return this.found.sources.filter((s) => !this.#avoid.has(s.nodeId)).map((s) => this.#peer(s.nodeId))
  }

  #peer(nodeId: string): PeerClient {
    const known = this.#peers.get(nodeId)
    if (known) return known
    const source = this.found.sources.find((s) => s.nodeId === nodeId)!
    const peer = this.deps.connect(source, this.found.digest)
    this.#peers.set(nodeId, peer)
    return peer
  }

  /** The layer from `offset` on, from all nodes that are free for it. */
  async blob(d: Descriptor, offset: number): Promise<AsyncIterable<Uint8Array>> {
    if (this.#usable().length === 0) await this.#refreshSources()
    if (this.#usable().length === 0) throw notFound('blobMissing', `no node that is up has ${d.digest}`)
    const fetchers = new Map<ChunkFetcher, string>()
    this.#fetchers.add(fetchers)
    let lastDataMs = this.deps.clock.monotonic()
    const onData = (): void => {
      lastDataMs = this.deps.clock.monotonic()
    }
    const stream = new ChunkedDownload({
      ...{ from: offset, size: d.size, chunkBytes: CHUNK_BYTES, ahead: READ_AHEAD_CHUNKS },
      onFailure: async (fetcher, error) => {
        const nodeId = fetchers.get(fetcher)!
        fetchers.delete(fetcher)
        this.deps.logger.info('failed to fetch layer from node', {
          node: this.#peer(nodeId).name,
          digest: d.digest,
          error: String(error),
        })
        if ([...fetchers.values()].includes(nodeId)) return
        failed.add(nodeId)
        if (fetchers.size > 0) return
        await this.#refreshSources(failed).catch(() => {})
        add(true)
      },
    })
    const failed = new Set<string>()
    /** Adds fetchers for free nodes. If none is free and `isNeeded` is set, uses one busy node. */
    const add = (isNeeded: boolean): void => {
      const fresh = this.found.sources.filter(
        (s) => !failed.has(s.nodeId) && !this.#avoid.has(s.nodeId) && ![...fetchers.values()].includes(s.nodeId),
      )
      const free = fresh.filter((s) => !s.isSpare)
      const chosen = free.length > 0 || !isNeeded ? free : fresh.slice(0, 1)
      const limit = this.#singleSourcePerLayer ? (fetchers.size > 0 ? 0 : 1) : chosen.length
      for (const { nodeId } of chosen.slice(0, limit))
        for (let i = 0; i < FETCHERS_PER_SOURCE; i++) {
          const fetcher = this.#createFetcher(nodeId, d.digest, onData)
          fetchers.set(fetcher, nodeId)
          stream.add(fetcher)
        }
    }
    add(true)
    const timers = [
      this.deps.clock.every(SOURCE_POLL_INTERVAL_MS, () => {
        this.#refreshSources(failed).then(
          () => add(false),
          () => {},
        )
      }),
      this.deps.clock.every(STALL_TIMEOUT_MS / 3, () => {
        if (this.deps.clock.monotonic() - lastDataMs < STALL_TIMEOUT_MS) return
        onData()
        add(true)
        stream.retryInFlight()
      }),
    ]
    return this.#trackRead(d, stream, () => {
      for (const timer of timers) timer.cancel()
      this.#fetchers.delete(fetchers)
    })
  }

  #createFetcher(nodeId: string, digest: Digest, onBytes: () => void): ChunkFetcher {
    const peer = this.#peer(nodeId)
    const senders = this.#senders.getOrInsertComputed(digest, () => new Set())
    return {
      fetch: async (from, to, signal) => {
        const bytes = await this.#request(peer, signal, (s) => peer.bytes(digest, { from, to }, s, onBytes))
        senders.add(nodeId)
        this.#sentBytes.set(nodeId, (this.#sentBytes.get(nodeId) ?? 0) + to - from)
        return bytes
      },
    }
  }

  async *#trackRead(d: Descriptor, stream: ChunkedDownload, end: () => void): AsyncGenerator<Uint8Array> {
    let isRead = false
    try {
      yield* stream
      isRead = true
    } catch (e) {
      isRead = true
      throw e
    } finally {
      end()
      // A failure also stops the transfers of other layers, so only the first one makes a layer suspect.
      if (!isRead) this.#suspect ??= d.digest
    }
  }

  async #refreshSources(failed: ReadonlySet<string> = new Set()): Promise<void> {
    const sourceIds = new Set([...this.found.sources.map((s) => s.nodeId), ...this.#requests.values()])
    const next = await this.deps.find([...this.#avoid, ...failed], [...sourceIds])
    this.found = { ...this.found, sources: this.found.sources.filter((s) => !next.downIds.includes(s.nodeId)) }
    for (const [request, nodeId] of this.#requests)
      if (next.downIds.includes(nodeId))
        request.abort(unavailable('nodeDown', `node ${this.#peer(nodeId).name} is down`))
    if (next.digest === this.found.digest) this.found = next
    else if (next.digest !== '') throw unavailable('imageChanged', 'the image was rebuilt during the transfer')
  }

  /**
   * Called if a layer had a wrong digest or could not be unpacked. Finds the nodes that sent it and avoids them from
   * now on. Returns false if another attempt is useless.
   */
  excludeCorruptSources(error: unknown): boolean {
    const e = ShoalError.from(error)
    if (e.code !== 'digestMismatch' && e.code !== 'layerTool') return false
    const digest = String(e.fields.expected ?? this.#suspect ?? '')
    this.#suspect = null
    const senders = [...(this.#senders.get(digest) ?? [])]
    this.#senders.delete(digest)
    if (senders.length === 0) return false
    if (senders.length === 1) this.#excludePeer(this.#peer(senders[0]!), digest)
    else {
      const nodes = senders.map((id) => this.#peer(id).name)
      this.deps.logger.warn('one of these nodes sent corrupt data, retrying with one at a time', { nodes, digest })
    }
    this.#singleSourcePerLayer = true
    return true
  }

  #excludePeer(peer: PeerClient, digest: Digest): void {
    this.#avoid.add(peer.nodeId)
    this.deps.logger.warn('node sent corrupt data: its disk may be damaged', {
      node: peer.name,
      nodeId: peer.nodeId,
      digest,
    })
  }
}
