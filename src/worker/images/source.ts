import type { FindImageResponse, ImageSource as Sender } from '#proto'
import { type Clock, digestOf, notFound, ShoalError, unavailable } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { type Descriptor, type Digest, type FetchedManifest, fetched, type ImageSource } from '../../runtime/index.js'
import { firstOf } from './first.js'
import { DOCUMENT_MS, LANES_PER_SOURCE, LOOK_MS, PIECE_BYTES, PIECES_AHEAD, STUCK_MS } from './options.js'
import type { PeerLink } from './peer.js'
import { type Lane, PieceStream } from './pieces.js'

/** The largest manifest or configuration. Clients of registries have the same limit. */
const DOCUMENT_BYTES_MAX = 16 * 1024 * 1024

/** What the transfer of one image needs. */
export interface SourceModules {
  readonly clock: Clock
  readonly logger: Logger
  readonly connect: (sender: Sender, image: Digest) => PeerLink
  /** Asks the managers again for nodes, except those to avoid. */
  readonly find: (avoid: readonly string[]) => Promise<FindImageResponse>
}

/** One image that other nodes have. Everything that they send is verified, here or while it is unpacked. */
export class NodesAsSource implements ImageSource {
  readonly isUnpublished: boolean
  readonly #peers = new Map<string, PeerLink>()
  /** The nodes that sent chunks of each layer, by the layer's digest. */
  readonly #senders = new Map<Digest, Set<string>>()
  readonly #sentBytes = new Map<string, number>()
  readonly #avoid = new Set<string>()
  /** For each layer that is being fetched: its fetchers, with their nodes. */
  readonly #lanes = new Set<Map<Lane, string>>()
  /** The layer that its reader abandoned as corrupt. */
  #suspect: Digest | null = null
  /** Set after corrupt data, so that the next corrupt layer identifies its sender. */
  #isCareful = false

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
    return [...new Set([...this.#lanes].flatMap((lanes) => [...lanes.values()]))]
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
    const from = (peer: PeerLink) => async (over: AbortSignal) => {
      try {
        const data = await peer.document(digest, DOCUMENT_BYTES_MAX, over)
        if (digestOf(data) === digest) return data
        this.#shun(peer, digest)
        throw notFound('blobMissing', `node ${peer.name} sent corrupt data for ${digest}`)
      } catch (e) {
        failed.add(peer.nodeId)
        throw e
      }
    }
    let failure: unknown = notFound('blobMissing', `no node has ${digest}`)
    for (;;) {
      const peers = this.#usable().filter((p) => !failed.has(p.nodeId))
      try {
        if (peers.length === 0) throw failure
        return await firstOf(this.deps.clock, peers.map(from), DOCUMENT_MS, signal)
      } catch (e) {
        signal?.throwIfAborted()
        failure = e
        await this.#look(failed)
        if (this.#usable().every((p) => failed.has(p.nodeId))) throw failure
      }
    }
  }

  #usable(): PeerLink[] {
    return this.found.sources.filter((s) => !this.#avoid.has(s.nodeId)).map((s) => this.#peer(s.nodeId))
  }

  #peer(nodeId: string): PeerLink {
    const known = this.#peers.get(nodeId)
    if (known) return known
    const source = this.found.sources.find((s) => s.nodeId === nodeId)!
    const peer = this.deps.connect(source, this.found.digest)
    this.#peers.set(nodeId, peer)
    return peer
  }

  /** The layer from `offset` on, from all nodes that are free for it. */
  async blob(d: Descriptor, offset: number): Promise<AsyncIterable<Uint8Array>> {
    if (this.#usable().length === 0) await this.#look()
    const lanes = new Map<Lane, string>()
    this.#lanes.add(lanes)
    let heardMs = this.deps.clock.monotonic()
    const heard = (): void => {
      heardMs = this.deps.clock.monotonic()
    }
    const stream = new PieceStream({
      ...{ from: offset, size: d.size, pieceBytes: PIECE_BYTES, ahead: PIECES_AHEAD },
      onFailure: async (lane, error) => {
        const nodeId = lanes.get(lane)!
        lanes.delete(lane)
        this.deps.logger.info('failed to fetch layer from node', {
          node: this.#peer(nodeId).name,
          digest: d.digest,
          error: String(error),
        })
        if ([...lanes.values()].includes(nodeId)) return
        failed.add(nodeId)
        if (lanes.size > 0) return
        await this.#look(failed).catch(() => {})
        add(true)
      },
    })
    const failed = new Set<string>()
    /** Adds fetchers for free nodes. If none is free and `isNeeded` is set, uses one busy node. */
    const add = (isNeeded: boolean): void => {
      const fresh = this.found.sources.filter(
        (s) => !failed.has(s.nodeId) && !this.#avoid.has(s.nodeId) && ![...lanes.values()].includes(s.nodeId),
      )
      const free = fresh.filter((s) => !s.isSpare)
      const chosen = free.length > 0 || !isNeeded ? free : fresh.slice(0, 1)
      const room = this.#isCareful ? (lanes.size > 0 ? 0 : 1) : chosen.length
      for (const { nodeId } of chosen.slice(0, room))
        for (let i = 0; i < LANES_PER_SOURCE; i++) {
          const lane = this.#lane(nodeId, d.digest, heard)
          lanes.set(lane, nodeId)
          stream.add(lane)
        }
    }
    add(true)
    const timers = [
      this.deps.clock.every(LOOK_MS, () => {
        this.#look(failed).then(
          () => add(false),
          () => {},
        )
      }),
      this.deps.clock.every(STUCK_MS / 3, () => {
        if (this.deps.clock.monotonic() - heardMs < STUCK_MS) return
        heard()
        add(true)
        stream.repeat()
      }),
    ]
    return this.#watched(d, stream, () => {
      for (const timer of timers) timer.cancel()
      this.#lanes.delete(lanes)
    })
  }

  #lane(nodeId: string, digest: Digest, onBytes: () => void): Lane {
    const peer = this.#peer(nodeId)
    const senders = this.#senders.get(digest) ?? new Set()
    this.#senders.set(digest, senders)
    return {
      fetch: async (from, to, signal) => {
        const bytes = await peer.bytes(digest, { from, to }, signal, onBytes)
        senders.add(nodeId)
        this.#sentBytes.set(nodeId, (this.#sentBytes.get(nodeId) ?? 0) + to - from)
        return bytes
      },
    }
  }

  async *#watched(d: Descriptor, stream: PieceStream, end: () => void): AsyncGenerator<Uint8Array> {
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

  async #look(failed: ReadonlySet<string> = new Set()): Promise<void> {
    const next = await this.deps.find([...this.#avoid, ...failed])
    if (next.digest === this.found.digest) this.found = next
    else if (next.digest !== '') throw unavailable('imageChanged', 'the image was rebuilt during the transfer')
  }

  /**
   * Called if a layer had a wrong digest or could not be unpacked. Finds the nodes that sent it and avoids them from
   * now on. Returns false if another attempt is useless.
   */
  blame(error: unknown): boolean {
    const e = ShoalError.from(error)
    if (e.code !== 'digestMismatch' && e.code !== 'layerTool') return false
    const digest = String(e.fields.expected ?? this.#suspect ?? '')
    this.#suspect = null
    const senders = [...(this.#senders.get(digest) ?? [])]
    this.#senders.delete(digest)
    if (senders.length === 0) return false
    if (senders.length === 1) this.#shun(this.#peer(senders[0]!), digest)
    else {
      const nodes = senders.map((id) => this.#peer(id).name)
      this.deps.logger.warn('one of these nodes sent corrupt data, retrying with one at a time', { nodes, digest })
    }
    this.#isCareful = true
    return true
  }

  #shun(peer: PeerLink, digest: Digest): void {
    this.#avoid.add(peer.nodeId)
    this.deps.logger.warn('node sent corrupt data: its disk may be damaged', {
      node: peer.name,
      nodeId: peer.nodeId,
      digest,
    })
  }
}
