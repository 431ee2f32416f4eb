import { createHash } from 'node:crypto'
import {
  FindImageResponse,
  type ImageAnswer,
  type ImageQuery,
  type ImageSource,
  Node,
  NodeAnswer,
  NodeRole,
  NodeState,
  NodeStatus,
} from '#proto'
import { type Clock, notFound, type Rng, ShoalError, seededRng, unavailable } from '../../../src/common/index.js'
import { nullLogger } from '../../../src/common/log.js'
import { ImageSourceSelector } from '../../../src/manager/images/source-selector.js'
import type { Store } from '../../../src/manager/store/index.js'
import type { Descriptor } from '../../../src/runtime/index.js'
import type { Manifest } from '../../../src/runtime/registry/media-types.js'
import { isTransient } from '../../../src/runtime/registry/retry.js'
import { ImageDistribution } from '../../../src/worker/images/distribution.js'
import { CHUNK_BYTES, PEER_IDLE_TIMEOUT_MS } from '../../../src/worker/images/options.js'
import type { PeerClient } from '../../../src/worker/images/peer-client.js'
import type { PeerImageSource } from '../../../src/worker/images/peer-source.js'
import { FakeClock } from '../../manager/support/fake-clock.js'

/** After so long without a sign of life the managers end a node's session, in ms. */
export const SESSION_MS = 8_000
/** A task that failed is made anew after so long, in ms. */
const RESTART_MS = 5_000

const digestOf = (data: Uint8Array): string => `sha256:${createHash('sha256').update(data).digest('hex')}`
const CONFIG = Buffer.from('{}')
const descriptor = (mediaType: string, digest: string, size: number): Descriptor => ({ mediaType, digest, size })
const LAYERS = [0.1, 3.5, 1].map((pieces, i) =>
  descriptor(
    'application/vnd.oci.image.layer.v1.tar+gzip',
    digestOf(Buffer.from([i])),
    Math.round(pieces * CHUNK_BYTES),
  ),
)
const MANIFEST = Buffer.from(
  JSON.stringify({
    schemaVersion: 2,
    mediaType: 'application/vnd.oci.image.manifest.v1+json',
    config: descriptor('application/vnd.oci.image.config.v1+json', digestOf(CONFIG), CONFIG.length),
    layers: LAYERS,
  }),
)
export const IMAGE = digestOf(MANIFEST)
const REFERENCE = `app@${IMAGE}`
const BYTES = Buffer.alloc(CHUNK_BYTES)

/** A node's disk, and how it answers others. */
class SimNode {
  /** Bytes from the beginning, by digest. */
  readonly has = new Map<string, number>()
  isWhole = false
  isComing: (image: string) => boolean = () => false
  /** Until when (ms) its daemon does nothing: the host has too much to do. */
  busyUntil = 0
  /** Since when (ms) it is off. */
  offSince = Number.POSITIVE_INFINITY
  readonly #changed = new Set<() => void>()

  constructor(readonly id: string) {}

  put(digest: string, bytes: number): void {
    this.has.set(digest, bytes)
    this.changed()
  }

  changed(): void {
    for (const look of [...this.#changed]) look()
  }

  /** Resolves when so much of a blob is here; rejects when it is not expected any more. */
  until(digest: string, bytes: number): Promise<void> {
    return new Promise((resolve, reject) => {
      const look = (): void => {
        const isHere = (this.has.get(digest) ?? 0) >= bytes
        if (!isHere && this.isComing(IMAGE)) return
        this.#changed.delete(look)
        if (isHere) resolve()
        else reject(notFound('blobMissing', `${this.id} has no ${digest}`))
      }
      this.#changed.add(look)
      look()
    })
  }
}

export interface Trouble {
  /** Longest time that a node does nothing, in ms, and the chance of each that such a time begins, each second. */
  readonly busyMs: number
  readonly busy: number
  /** Share of requests for parts of layers that break off. */
  readonly broken: number
  /** Nodes that are switched off in the middle. */
  readonly off: number
  /** Another manager leads after so long, and knows nothing, in ms. */
  readonly leaderMs: number
}

/** Nodes that need what only the first one has: the real code of managers and nodes, on a network and hosts that are simulated. */
export class ImageCluster {
  readonly clock = new FakeClock(0)
  readonly #rng: Rng
  readonly nodes: readonly SimNode[]
  /** When each node had all of it, in ms. */
  readonly done = new Map<string, number>()
  registryAsked = 0
  #directory: ImageSourceSelector

  constructor(
    seed: number,
    count: number,
    private readonly trouble: Trouble,
  ) {
    this.#rng = seededRng(seed)
    this.nodes = Array.from({ length: count }, (_, i) => new SimNode(`n${i}`))
    const [first] = this.nodes as [SimNode]
    first.isWhole = true
    for (const d of [...LAYERS, { digest: IMAGE, size: 1 }, { digest: digestOf(CONFIG), size: 1 }])
      first.put(d.digest, d.size)
    this.#directory = this.#newLeader()
  }

  /** Until all nodes that are on have it, or so many simulated seconds are over. */
  async run(seconds: number): Promise<void> {
    const { clock, trouble } = this
    const chance = (): number => this.#rng.random()
    clock.after(trouble.leaderMs, () => {
      this.#directory = this.#newLeader()
    })
    for (const node of this.nodes.slice(1, 1 + trouble.off))
      clock.after(chance() * 3_000, () => {
        node.offSince = clock.now()
      })
    for (const node of this.nodes) {
      const work = (): void => {
        if (chance() < trouble.busy) node.busyUntil = clock.now() + chance() * trouble.busyMs
      }
      work()
      clock.every(1_000, work)
      if (!node.isWhole) clock.after(chance() * 500, () => void this.#runTask(node))
    }
    for (let s = 0; s < seconds && this.missing.length > 0; s++) await clock.advance(1_000)
  }

  get missing(): readonly string[] {
    return this.nodes.filter((n) => !n.isWhole && n.offSince > this.clock.now()).map((n) => n.id)
  }

  #newLeader(): ImageSourceSelector {
    const stateOf = (id: string): NodeState =>
      this.clock.now() - this.nodes.find((n) => n.id === id)!.offSince > SESSION_MS
        ? NodeState.NODE_DOWN
        : NodeState.NODE_READY
    const view = {
      get: (_kind: string, id: string) =>
        Node.create({ id, role: NodeRole.MANAGER, status: NodeStatus.create({ address: id, state: stateOf(id) }) }),
    }
    return new ImageSourceSelector({
      clock: this.clock,
      store: { view: () => view } as unknown as Store,
      ask: async (ids, query, waitMs) => {
        const asked = this.nodes.filter((n) => !ids || ids.includes(n.id))
        const answers = await Promise.all(asked.map((n) => this.#ask(n, query, waitMs)))
        return answers.filter((a) => a !== null)
      },
    })
  }

  async #ask(node: SimNode, query: ImageQuery, waitMs: number): Promise<NodeAnswer | null> {
    const { clock } = this
    // The leader does not ask a node that is down.
    if (clock.now() - node.offSince > SESSION_MS) return null
    const late = new AbortController()
    const answer = await Promise.race([
      this.#at(node).then(() => this.#images.get(node.id)!.handleQuery(query)),
      clock.sleep(waitMs, late.signal).then(
        () => null,
        () => null,
      ),
    ])
    late.abort()
    if (!answer && clock.now() - node.offSince > SESSION_MS) return null
    return NodeAnswer.create({ nodeId: node.id, answer: answer as ImageAnswer | null })
  }

  readonly #images = new Map<string, ImageDistribution>()

  /** When something that was sent now is worked on there. */
  async #at(node: SimNode): Promise<void> {
    const { clock } = this
    await clock.sleep(1 + this.#rng.random() * 20)
    while (node.busyUntil > clock.now()) await clock.sleep(node.busyUntil - clock.now())
    if (node.offSince <= clock.now()) await new Promise(() => {})
  }

  async #runTask(node: SimNode): Promise<void> {
    const { clock } = this
    while (!node.isWhole && node.offSince > clock.now()) {
      try {
        await this.#images.get(node.id)!.fetch(REFERENCE, {}, async () => {
          this.registryAsked++
          await clock.sleep(1_000)
          throw unavailable('registryUnreachable', 'there is no way out')
        })
        node.isWhole = true
        this.done.set(node.id, clock.now())
        node.changed()
      } catch {
        node.changed()
        await clock.sleep(RESTART_MS)
      }
    }
  }

  start(): this {
    const logger = nullLogger
    for (const node of this.nodes) {
      const place = { nodeId: node.id } as never
      const images = new ImageDistribution({
        clock: this.clock as Clock,
        logger,
        swarm: () => place,
        images: {
          share: {
            find: async () =>
              node.isWhole ? { digest: IMAGE, id: digestOf(CONFIG), isPublished: false, createdMs: 1 } : null,
          },
          pullFrom: (source: PeerImageSource) => this.#pull(node, source),
        } as never,
        transport: {
          find: async (_place, request) => {
            await this.#at(node)
            if (request.isDone || request.gaveUp) {
              this.#directory.done({ ...request, nodeId: node.id }, request.isDone)
              return FindImageResponse.create()
            }
            return this.#directory.find({ ...request, nodeId: node.id })
          },
          connect: (_place, sender) => this.#link(this.nodes.find((n) => n.id === sender.nodeId)!, sender),
          credentials: async () => undefined,
        },
        server: (isComing) => {
          node.isComing = isComing
          return { grant() {}, listen: async () => 1, accept() {}, close() {} }
        },
      })
      this.#images.set(node.id, images)
    }
    return this
  }

  /** As the image store does it: manifest, configuration, then all layers, with a few tries for each. */
  async #pull(node: SimNode, source: PeerImageSource): Promise<never> {
    const manifest = (await source.manifest(IMAGE)).manifest as Manifest
    node.put(IMAGE, 1)
    await source.smallBlob(manifest.config)
    node.put(manifest.config.digest, 1)
    await Promise.all(
      manifest.layers.map(async (d) => {
        for (let failures = 0, at = node.has.get(d.digest) ?? 0; at < d.size;)
          try {
            for await (const chunk of await source.blob(d, at)) {
              at += chunk.length
              failures = 0
              node.put(d.digest, at)
            }
          } catch (e) {
            if (!isTransient(e) || ++failures >= 5) throw e
            await this.clock.sleep(200 * 2 ** failures)
          }
      }),
    )
    return undefined as never
  }

  #link(node: SimNode, { nodeId }: ImageSource): PeerClient {
    const { clock } = this
    const answered = async <T>(bytes: () => Promise<T>, signal?: AbortSignal): Promise<T> => {
      const over = new AbortController()
      const both = signal ? AbortSignal.any([signal, over.signal]) : over.signal
      const silent = clock.sleep(PEER_IDLE_TIMEOUT_MS, both).then((): never => {
        throw unavailable('peerSilent', `${nodeId} sent nothing`)
      })
      try {
        return await Promise.race([silent, this.#at(node).then(bytes)])
      } finally {
        over.abort()
      }
    }
    return {
      nodeId,
      name: nodeId,
      close() {},
      document: (digest, _limit, signal) =>
        answered(async () => {
          await node.until(digest, 1)
          return digest === IMAGE ? MANIFEST : CONFIG
        }, signal),
      bytes: (digest, { from, to }, signal, onBytes) =>
        answered(async () => {
          await node.until(digest, to)
          await clock.sleep(this.#rng.random() * 300)
          if (this.#rng.random() < this.trouble.broken)
            throw new ShoalError('unavailable', 'reset', `${nodeId} reset the connection`)
          onBytes()
          return [BYTES.subarray(0, to - from)]
        }, signal),
    }
  }
}
