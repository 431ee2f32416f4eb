import type { Duplex } from 'node:stream'
import {
  FindImageRequest,
  type FindImageResponse,
  ImageAnswer,
  type ImageQuery,
  type ImageSource as Sender,
} from '#proto'
import { type Clock, isKind, ShoalError } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import type { LocalImageService, OnProgress, RegistryAuth } from '../../runtime/index.js'
import type { PeerLink } from './peer.js'
import type { NodePlace } from './place.js'
import { PeerServer } from './server.js'
import { NodesAsSource } from './source.js'
import { ClusterWays } from './ways.js'

/** What the exchange of images needs from the daemon. */
export interface NodeImagesModules {
  readonly clock: Clock
  readonly logger: Logger
  readonly images: Pick<LocalImageService, 'share' | 'pullFrom' | 'tag'>
  /** This node in its swarm; null outside a swarm. */
  readonly place: () => NodePlace | null
  /** By default, images come over the cluster's network. */
  readonly ways?: ImageWays
  readonly server?: (isComing: (image: string) => boolean) => ImageServer
}

/** The part of the server for other nodes that is used here. */
export type ImageServer = Pick<PeerServer, 'grant' | 'listen' | 'accept' | 'close'>

/** Connections to managers and other nodes. A simulated cluster has an implementation of its own. */
export interface ImageWays {
  find(place: NodePlace, request: FindImageRequest): Promise<FindImageResponse>
  connect(place: NodePlace, sender: Sender, image: string): PeerLink
  credentials(place: NodePlace, reference: string): Promise<RegistryAuth | undefined>
}

/** How to fetch an image. */
export interface BringOptions {
  readonly signal?: AbortSignal
  readonly onProgress?: OnProgress
  /** The digest that the name stands for, if the name does not contain it. */
  readonly digest?: string
}

interface Wish {
  readonly place: NodePlace
  readonly reference: string
  readonly digest: string
}

/** How many nodes may send corrupt data before the pull falls back to a registry. */
const TRIES_MAX = 8

/** Adds that no node has the image either. The registry's error alone would mislead a user who built it here. */
function nowhere(refusal: unknown): ShoalError {
  const e = ShoalError.from(refusal)
  return new ShoalError(e.kind, e.code, `${e.message} (and no node has the image)`, e.fields, { cause: e })
}

interface Coming {
  count: number
  /** Whether data may have arrived already, so that managers can offer this node as a source without a query. */
  isUnderWay: boolean
  isPublished: boolean
  readonly sources: Set<NodesAsSource>
}

/** Peer-to-peer image distribution: fetches images from other nodes and serves images to them. */
export class NodeImages {
  readonly #coming = new Map<string, Coming>()
  readonly #server: ImageServer
  readonly #ways: ImageWays

  constructor(private readonly deps: NodeImagesModules) {
    this.#ways = deps.ways ?? new ClusterWays(deps.clock)
    const isComing = (image: string): boolean => this.#coming.has(image)
    this.#server = deps.server
      ? deps.server(isComing)
      : new PeerServer({ clock: deps.clock, logger: deps.logger, share: deps.images.share, isComing })
  }

  stop(): void {
    this.#server.close()
  }

  /** Whether the image is here and in no registry, because it was built on a node. */
  async isBuilt(reference: string): Promise<boolean> {
    return (await this.deps.images.share.find(reference))?.isPublished === false
  }

  /** Whether the image is here already. If it is, it gets this name too. */
  async has(reference: string, digest: string): Promise<boolean> {
    const { share } = this.deps.images
    const here = await share.find(reference, digest)
    if (!here) return false
    const named = reference.includes('@') ? here : await share.find(reference)
    if (named?.id !== here.id) await this.deps.images.tag(here.id, reference)
    return true
  }

  /**
   * Gets an image from the nodes that have it, or else by `fromRegistry`. A name without a digest means what a registry
   * has now, unless a node has built an image of that name. If the registry fails, the image that any node has under
   * that name is used.
   */
  async fetch(reference: string, o: BringOptions, fromRegistry: () => Promise<unknown>): Promise<void> {
    const place = this.deps.place()
    if (!place) return void (await fromRegistry())
    const digest = /@(sha256:[0-9a-f]{64})$/.exec(reference)?.[1] ?? o.digest ?? ''
    const wish: Wish = { place, reference, digest }
    let got = ''
    // Registered before the lookup, so that a node that requests the image a moment later is directed here.
    const coming = this.#begin(digest)
    try {
      got = await this.#fromNodes(wish, digest !== '', o)
      if (got !== '') return
      coming.isUnderWay = true
      try {
        await fromRegistry()
        got = digest
      } catch (e) {
        if (o.signal?.aborted) throw e
        got = await this.#fromNodes(wish, true, o)
        if (got === '') throw nowhere(e)
        this.deps.logger.warn('registry pull failed, fetched image from another node', {
          reference,
          error: String(e),
        })
      }
    } finally {
      this.#end(digest, coming)
      const told = got || digest
      if (told !== '') void this.#tell(place, { reference, digest: told, isDone: got !== '', gaveUp: got === '' })
    }
  }

  #begin(digest: string): Coming {
    const coming = this.#coming.get(digest) ?? { count: 0, isUnderWay: false, isPublished: true, sources: new Set() }
    coming.count++
    if (digest !== '') this.#coming.set(digest, coming)
    return coming
  }

  #end(digest: string, coming: Coming): void {
    if (--coming.count === 0) this.#coming.delete(digest)
  }

  /** Returns the digest of the fetched image; "" if no node has it or can send it. */
  async #fromNodes({ place, reference, digest }: Wish, isPublishedTaken: boolean, o: BringOptions): Promise<string> {
    const { clock, logger, images } = this.deps
    const find = (avoid: readonly string[]): Promise<FindImageResponse> =>
      this.#find(place, { reference, digest, avoid: [...avoid] })
    const begunMs = clock.monotonic()
    let source: NodesAsSource | null = null
    let coming: Coming | null = null
    let found: FindImageResponse | null = null
    try {
      found = await find([])
      if (found.digest === '') return ''
      if (found.isPublished && !isPublishedTaken) {
        void this.#tell(place, { reference, digest: found.digest, gaveUp: true })
        return ''
      }
      coming = this.#begin(found.digest)
      coming.isUnderWay = true
      coming.isPublished = found.isPublished
      const connect = (sender: Sender, image: string): PeerLink => this.#ways.connect(place, sender, image)
      source = new NodesAsSource(found, { clock, logger, connect, find })
      coming.sources.add(source)
      for (let tries = 1; ; tries++) {
        try {
          await images.pullFrom(source, reference, o)
          const ms = Math.round(clock.monotonic() - begunMs)
          logger.info('fetched image from other nodes', { reference, ms, bytes: source.sent })
          return found.digest
        } catch (e) {
          if (o.signal?.aborted || tries >= TRIES_MAX || !source.blame(e)) throw e
        }
      }
    } catch (e) {
      o.signal?.throwIfAborted()
      // Managers of earlier versions do not have this call.
      if (!isKind(e, 'unimplemented'))
        logger.warn('failed to fetch image from nodes, trying the registry', { reference, error: ShoalError.from(e).message })
      return ''
    } finally {
      source?.close()
      if (source) coming?.sources.delete(source)
      if (found && coming) this.#end(found.digest, coming)
    }
  }

  #find(place: NodePlace, request: Partial<FindImageRequest>): Promise<FindImageResponse> {
    return this.#ways.find(place, FindImageRequest.create(request))
  }

  /** Reports to the managers whether other nodes may fetch an image from here. */
  async #tell(place: NodePlace, request: Partial<FindImageRequest>): Promise<void> {
    await this.#find(place, request).catch((e: unknown) =>
      this.deps.logger.debug('failed to report image to managers', { error: String(e) }),
    )
  }

  /**
   * The cluster's login at an image's registry, for a task without a login of its own. Undefined if there is none, or
   * if no manager answers.
   */
  async credentials(reference: string): Promise<RegistryAuth | undefined> {
    const place = this.deps.place()
    if (!place) return undefined
    try {
      return await this.#ways.credentials(place, reference)
    } catch (e) {
      if (!isKind(e, 'unimplemented'))
        this.deps.logger.warn('failed to get cluster registry credentials', { reference, error: String(e) })
      return undefined
    }
  }

  // ---------------------------------------------------------------- serving other nodes

  async answer(query: ImageQuery): Promise<ImageAnswer> {
    const { reference, digest, askerIds } = query
    const here = await this.deps.images.share.find(reference, digest).catch(() => null)
    const coming = this.#coming.get(digest)
    const isComing = coming !== undefined && (coming.isUnderWay || askerIds.length > 0)
    const place = this.deps.place()
    if (!place || (!here && !isComing)) return ImageAnswer.create({ query: query.query })
    const found = here?.digest ?? digest
    this.#server.grant(found, askerIds)
    return ImageAnswer.create({
      query: query.query,
      digest: found,
      isWhole: here !== null,
      isPublished: (here ?? coming)?.isPublished ?? false,
      createdMs: here?.createdMs ?? 0,
      port: askerIds.length > 0 ? await this.#server.listen(place) : 0,
      fromIds: here ? [] : [...(coming?.sources ?? [])].flatMap((s) => [...s.senders]),
    })
  }

  enter(connection: Duplex, askerId: string): void {
    this.#server.accept(connection, askerId)
  }
}
