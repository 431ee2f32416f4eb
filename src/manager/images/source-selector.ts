import {
  FindImageResponse,
  type ImageAnswer,
  ImageQuery,
  ImageSource,
  type ImageTag,
  type NodeAnswer,
  NodeRole,
  NodeState,
  type PermitImageRequest,
} from '#proto'
import { joinHostPort } from '../../common/host-port.js'
import { type Clock, forbidden, invalid, isKind } from '../../common/index.js'
import { digestIn } from '../../common/rules/backup-images.js'
import { imagesOfTask } from '../../common/rules/task-images.js'
import { directAddressOf, hostnameOf, isWanted } from '../objects/index.js'
import type { ReadView, Store } from '../store/index.js'
import {
  BUSY_NODE_TIMEOUT_MS,
  PEER_RECORD_TTL_MS,
  PERMIT_MS,
  PERMITS_MAX,
  QUERY_TIMEOUT_MS,
  RESOLVE_TIMEOUT_MS,
} from './options.js'
import { PeerTracker } from './peer-tracker.js'
import { fullTag, saveTag, tagOfAbsentNode, wantedTag } from './stored-tags.js'
import {
  isTrusted,
  latest,
  namedMs,
  newestWorkerBuild,
  platformsOf,
  type ResolvedTag,
  resolveTag,
} from './tag-resolution.js'

export interface SourceSelectorModules {
  readonly store: Store
  readonly clock: Clock
  /**
   * Asks these nodes, or with null all that are connected. Nodes without a connection are missing in the result; those
   * that did not answer in time are in it without an answer.
   */
  readonly ask: (nodeIds: readonly string[] | null, query: ImageQuery, waitMs: number) => Promise<readonly NodeAnswer[]>
  /** Whether the node is to keep a spare copy of the image. It may then fetch that from other nodes. */
  readonly keepsSpare?: (nodeId: string, reference: string) => boolean
}

/** A node's request to locate an image. */
export interface ImageLookup {
  readonly nodeId: string
  readonly reference: string
  readonly avoid: readonly string[]
  /** The nodes that it has as sources already. */
  readonly sourceIds?: readonly string[]
  /**
   * The digest that the reference stands for; empty if the reference has none, or if nodes have to say what they have
   * under it.
   */
  readonly digest: string
}

interface Entry {
  readonly peers: PeerTracker
  /**
   * Whether a registry is known to have the image. Nodes that have it know that, and so do those that get it from them.
   * Null if no node has it, so that it comes from a registry.
   */
  isPublished: boolean | null
  usedMs: number
}

/**
 * The record of whether a lookup may still wait for busy nodes. It waits only once, so that the requesting node gets a
 * response in time.
 */
interface WaitBudget {
  isLeft: boolean
}

/** A stored tag that decides a lookup, with the answers of the nodes that have its image. */
interface StoredResolution {
  readonly tag: ImageTag
  readonly resolved: ResolvedTag
  readonly holders: readonly NodeAnswer[]
}

/** How often other sources are chosen because the chosen ones do not answer. */
const ROUNDS_MAX = 8

/** The leader's record of which nodes have which image. It selects the sources for each node. */
export class ImageSourceSelector {
  /** The records, by the digest of the manifest or index. */
  readonly #entries = new Map<string, Entry>()
  readonly #queries = new Map<string, Promise<readonly NodeAnswer[]>>()
  /** The end of each permission, by node and reference, in ms of the monotonic clock. */
  readonly #permits = new Map<string, number>()

  constructor(private readonly modules: SourceSelectorModules) {}

  /**
   * Finds the nodes from which an image can be fetched. @throws forbidden `notManager` if no task of a worker needs the
   * image
   */
  async find(lookup: ImageLookup): Promise<FindImageResponse> {
    const found = await this.#findSources(lookup)
    return { ...found, downIds: (lookup.sourceIds ?? []).filter((id) => this.#isDown(id)) }
  }

  #isDown(nodeId: string): boolean {
    const node = this.modules.store.view().get('node', nodeId)
    return !node || node.status?.state === NodeState.NODE_DOWN
  }

  async #findSources(lookup: ImageLookup): Promise<FindImageResponse> {
    const mayChooseDigest = this.#authorize(lookup) === 'granted'
    this.#evictExpired()
    // A task's tag does not entitle its node to any image whose digest it knows.
    const named = digestIn(lookup.reference) || (mayChooseDigest ? lookup.digest : '')
    const budget = { isLeft: true }
    if (named !== '' && this.#entries.get(named)?.peers.hasOthers(lookup.nodeId)) {
      const known = await this.#choose(lookup, named, budget)
      if (known.digest !== '') return known
    }
    const answers = await this.#sharedQuery(lookup.reference, named, budget)
    const stored = named === '' ? await this.#storedTag(lookup.reference, answers, budget) : null
    const resolved = named === '' ? (stored?.resolved ?? resolveTag(this.modules.store.view(), lookup, answers)) : null
    const digest = named || (resolved?.digest ?? '')
    // A registry may give another image under this name to the next node that asks.
    if (digest === '') return FindImageResponse.create()
    const entry = this.#entry(digest)
    for (const { nodeId, answer } of stored?.holders ?? answers)
      if (answer?.digest === digest) recordAnswer(entry, nodeId, answer)
    const found = await this.#choose(lookup, digest, budget)
    return resolved && found.digest !== '' ? { ...found, isPublished: resolved.isPublished } : found
  }

  /**
   * Returns the image that nodes have under a name, without assigning sources. Each `service create` waits for this, so
   * a silent node delays it only if the image may be one that was built in the cluster.
   */
  async query(lookup: ImageLookup): Promise<FindImageResponse> {
    this.#authorize(lookup)
    const { reference } = lookup
    const digest = digestIn(reference)
    const nodes = this.modules.store.view().list('node')
    const responsive = nodes.filter((node) => !node.status?.unresponsive).map((node) => node.id)
    const query = ImageQuery.create({ reference, digest })
    let answers = await this.modules.ask(responsive, query, RESOLVE_TIMEOUT_MS)
    const resolve = (all: readonly NodeAnswer[]): Partial<ResolvedTag> | null =>
      digest === '' ? resolveTag(this.modules.store.view(), lookup, all) : latest(all)
    let best = resolve(answers)
    const answered = new Set(answers.filter((a) => a.answer).map((a) => a.nodeId))
    const silent = nodes.map((node) => node.id).filter((id) => !answered.has(id))
    const isRegistryImage = best?.isFallback ? latest(answers)?.isPublished : best?.isPublished
    const mayBeBuilt =
      !isRegistryImage || (digest === '' && tagOfAbsentNode(this.modules.store.view(), reference, answers))
    if (mayBeBuilt && silent.length > 0) {
      const waitMs = QUERY_TIMEOUT_MS + BUSY_NODE_TIMEOUT_MS - RESOLVE_TIMEOUT_MS
      answers = [...answers, ...(await this.modules.ask(silent, query, waitMs))]
      best = resolve(answers)
    }
    const stored = digest === '' ? await this.#storedTag(reference, answers, { isLeft: true }) : null
    best = stored?.resolved ?? best
    const isPublished = best?.isPublished ?? false
    const isFromRegistry = best?.isFallback ? (latest(answers)?.isPublished ?? false) : isPublished
    const build = newestWorkerBuild(this.modules.store.view(), answers)
    const isNewest = build && namedMs(build.answer!) >= (stored?.tag.namedMs ?? 0)
    const builder = isNewest && nodes.find((node) => node.id === build.nodeId)
    const found =
      digest === '' && !isPublished ? latest(answers.filter((a) => a.answer?.digest === best?.digest)) : null
    const foundMs = stored?.tag.namedMs ?? (found && namedMs(found))
    const absent =
      foundMs !== null &&
      nodes.find((node) => isTrusted(node) && !answers.some((a) => a.nodeId === node.id && a.answer))
    return FindImageResponse.create({
      digest: best?.digest ?? '',
      isPublished,
      isFromRegistry,
      isStored: stored !== null,
      platforms: stored?.tag.platforms ?? platformsOf(this.modules.store.view(), answers, best?.digest ?? ''),
      ...(absent && { silentHostname: hostnameOf(absent), namedMs: foundMs }),
      ...(builder && { workerBuildHostname: hostnameOf(builder), workerBuildDigest: build!.answer!.digest }),
    })
  }

  /** Resolves a tag for a node that has it. Every start of such a task asks, so other workers are queried only if they matter. */
  async check(lookup: ImageLookup): Promise<FindImageResponse> {
    this.#authorize(lookup)
    const { store, ask } = this.modules
    const nodes = store
      .view()
      .list('node')
      .filter((node) => !node.status?.unresponsive)
    const query = ImageQuery.create({ reference: lookup.reference })
    const deciding = nodes.filter((node) => node.id === lookup.nodeId || isTrusted(node))
    let answers = await ask(
      deciding.map((node) => node.id),
      query,
      BUSY_NODE_TIMEOUT_MS,
    )
    if (!answers.some(({ answer }) => answer?.digest && !answer.isCopy))
      answers = await ask(
        nodes.map((node) => node.id),
        query,
        QUERY_TIMEOUT_MS,
      )
    const stored = await this.#storedTag(lookup.reference, answers, { isLeft: false })
    const { digest = '', isPublished = false } = stored?.resolved ?? resolveTag(store.view(), lookup, answers) ?? {}
    return FindImageResponse.create({ digest, isPublished })
  }

  done({ nodeId, digest }: ImageLookup, hasIt: boolean): void {
    const entry = this.#entries.get(digest)
    if (hasIt) entry?.peers.update(nodeId, true)
    else entry?.peers.remove(nodeId)
  }

  permit({ reference, nodeIds }: PermitImageRequest): void {
    const until = this.modules.clock.monotonic() + PERMIT_MS
    for (const nodeId of nodeIds) this.#permits.set(`${nodeId} ${reference}`, until)
    // The oldest permissions go first.
    for (const key of this.#permits.keys()) {
      if (this.#permits.size <= PERMITS_MAX) break
      this.#permits.delete(key)
    }
  }

  /**
   * Returns why a node may have an image. It is `granted` to a manager or by an operator's command, and `needed` by a
   * task of the node or for a spare copy.
   */
  #authorize({ nodeId, reference }: ImageLookup): 'granted' | 'needed' {
    if (reference === '') throw invalid('noReference', 'an image reference is required')
    const view = this.modules.store.view()
    const isPermitted = (this.#permits.get(`${nodeId} ${reference}`) ?? 0) > this.modules.clock.monotonic()
    if (isPermitted || view.get('node', nodeId)?.role === NodeRole.MANAGER) return 'granted'
    if (needsImage(view, nodeId, reference) || this.modules.keepsSpare?.(nodeId, reference)) return 'needed'
    throw forbidden('notManager', `node ${nodeId} is not a manager, and none of its tasks needs the image ${reference}`)
  }

  /** Stores what the answers say of a name. Returns the stored tag if its node is absent, and another has the image. */
  async #storedTag(
    reference: string,
    answers: readonly NodeAnswer[],
    budget: WaitBudget,
  ): Promise<StoredResolution | null> {
    if (reference.includes('@')) return null
    await this.#recordTag(reference, answers)
    const tag = tagOfAbsentNode(this.modules.store.view(), reference, answers)
    if (!tag) return null
    const { digest } = tag
    const holders = (await this.#sharedQuery(reference, digest, budget)).filter(
      ({ answer }) => answer?.digest === digest,
    )
    if (!holders.some(({ answer }) => answer!.isWhole)) return null
    return { tag, holders, resolved: { digest, isPublished: !tag.isTrusted, isFallback: !tag.isTrusted } }
  }

  async #recordTag(reference: string, answers: readonly NodeAnswer[]): Promise<void> {
    const { store } = this.modules
    const id = fullTag(reference)
    if (wantedTag(store.view(), reference, answers) === store.view().get('imageTag', id)) return
    try {
      await store.update((tx) => {
        const wanted = wantedTag(tx, reference, answers)
        if (wanted !== tx.get('imageTag', id)) saveTag(tx, id, wanted)
      })
    } catch (e) {
      // The lookup has its answer also with a full disk or during an election. The next one stores the tag.
      if (!isKind(e, 'unavailable')) throw e
    }
  }

  async #choose(
    { nodeId, reference, avoid }: ImageLookup,
    digest: string,
    budget: WaitBudget,
  ): Promise<FindImageResponse> {
    const entry = this.#entry(digest)
    const excluded = new Set(avoid)
    const busy = new Set<string>()
    let waitMs = QUERY_TIMEOUT_MS
    for (let round = 0; round < ROUNDS_MAX; round++) {
      const { sources, spares } = entry.peers.assign(nodeId, new Set([...excluded, ...busy]))
      if (sources.length === 0) {
        if (busy.size === 0 || !budget.isLeft) break
        budget.isLeft = false
        waitMs = BUSY_NODE_TIMEOUT_MS
        busy.clear()
        continue
      }
      const asked = [...sources, ...spares]
      const query = ImageQuery.create({ reference, digest, callerIds: [nodeId] })
      const answers = new Map((await this.modules.ask(asked, query, waitMs)).map((a) => [a.nodeId, a.answer]))
      waitMs = QUERY_TIMEOUT_MS
      const having = new Map<string, ImageAnswer>()
      for (const id of asked) {
        const answer = answers.get(id)
        if (answer === null) busy.add(id)
        else if (answer?.digest === digest) {
          having.set(id, answer)
          recordAnswer(entry, id, answer)
        } else {
          entry.peers.remove(id)
          excluded.add(id)
        }
      }
      // What the nodes said of their own sources may show that one of them waits for this node.
      const confirmed = asked.filter((id) => having.has(id) && !entry.peers.dependsOn(id, nodeId))
      if (!confirmed.some((id) => sources.includes(id))) continue
      return FindImageResponse.create({
        digest,
        isPublished: entry.isPublished ?? true,
        sources: confirmed.map((id) => this.#source(id, having.get(id)!, spares.includes(id))),
      })
    }
    return FindImageResponse.create()
  }

  #source(nodeId: string, { port }: ImageAnswer, isSpare: boolean): ImageSource {
    const node = this.modules.store.view().get('node', nodeId)
    const host = directAddressOf(node)
    const address = port === 0 || host === '' ? '' : joinHostPort({ host, port })
    return ImageSource.create({ nodeId, address, isSpare, hostname: node?.description?.hostname ?? '' })
  }

  /** Queries the nodes for an image. Concurrent queries for the same image share the responses. */
  async #sharedQuery(reference: string, digest: string, budget: WaitBudget): Promise<readonly NodeAnswer[]> {
    const key = `${reference} ${digest}`
    const before = await this.#queries.get(key)
    // That query began before this one: its hits are valid, but its misses may be stale.
    if (before && digest !== '' && before.some((a) => a.answer?.digest === digest)) return before
    const known = this.#queries.get(key)
    if (known) return known
    const query = ImageQuery.create({ reference, digest })
    const pending = this.#queryAll(query, budget).finally(() => this.#queries.delete(key))
    this.#queries.set(key, pending)
    return pending
  }

  /** Waits for a busy node, unless another one has all that is wanted. */
  async #queryAll(query: ImageQuery, budget: WaitBudget): Promise<readonly NodeAnswer[]> {
    const answers = await this.modules.ask(null, query, QUERY_TIMEOUT_MS)
    const busy = answers.filter((a) => !a.answer).map((a) => a.nodeId)
    const isKnown = query.digest !== '' && answers.some((a) => a.answer?.isWhole && a.answer.digest === query.digest)
    if (isKnown || busy.length === 0 || !budget.isLeft) return answers
    budget.isLeft = false
    return [...answers, ...(await this.modules.ask(busy, query, BUSY_NODE_TIMEOUT_MS))]
  }

  #entry(digest: string): Entry {
    const usedMs = this.modules.clock.monotonic()
    const entry = this.#entries.get(digest) ?? { peers: new PeerTracker(), isPublished: null, usedMs }
    entry.usedMs = usedMs
    this.#entries.set(digest, entry)
    return entry
  }

  #evictExpired(): void {
    const oldest = this.modules.clock.monotonic() - PEER_RECORD_TTL_MS
    for (const [digest, { usedMs }] of this.#entries) if (usedMs < oldest) this.#entries.delete(digest)
  }
}

function recordAnswer(entry: Entry, nodeId: string, { isWhole, isPublished, fromIds }: ImageAnswer): void {
  entry.peers.update(nodeId, isWhole, fromIds)
  // A node that pulls from peers has this information from them.
  if (isWhole || fromIds.length > 0) entry.isPublished = isPublished || entry.isPublished === true
}

/** Whether a task that is assigned to the node, and is not being shut down, uses the image, or would after a failover or a move. */
export const needsImage = (view: ReadView, nodeId: string, reference: string): boolean =>
  view.tasksOfNode(nodeId).some((t) => isWanted(t) && imagesOfTask(t.spec).includes(reference)) ||
  view
    .list('volume')
    .some(
      ({ standby, move }) =>
        (standby?.nodeId === nodeId && standby.images.includes(reference)) ||
        (move?.target === nodeId && move.images.includes(reference)),
    )
