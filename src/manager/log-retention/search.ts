import type { LogListing, LogPosition, LogSelector, Node, Service } from '#proto'
import type { LogGapJson, LogLineJson, LogSearchItemJson } from '../../common/api/log-search.js'
import { Limiter, notFound, ShoalError, unavailable } from '../../common/index.js'
import { MergedScan } from './merged-scan.js'
import { type ClientModules, NodeClient, nodeDown } from './node-client.js'
import { CONNECTS_MAX, FOLLOW_INTERVAL_MS } from './options.js'
import { deletionsOf, mayAnswer, policyFor, supportsLogs } from './policy.js'
import { compareByTime, deletionGap, listedGaps, recordJson } from './search-items.js'
import { type LogTarget, resolveTarget } from './selector.js'

/** A double has times to a quarter of a microsecond. With this margin in ms, a line's own time as a limit includes it. */
const TIME_MARGIN_MS = 0.0005
/** How many of the last lines are in one batch. */
const TAIL_BATCH_ITEMS = 200

export interface LogSearchRequest extends LogTarget {
  readonly pattern: string
  readonly sinceMs: number
  readonly untilMs: number
  /** Null for all lines. */
  readonly tail: number | null
  readonly follow: boolean
  readonly withAttributes: boolean
}

type Listings = Map<NodeClient, LogListing>

/** One search in the logs of all nodes. Any manager can run it. */
export class LogSearch {
  readonly #clients = new Map<string, NodeClient>()
  /** By node id: how far its containers' logs have been read. */
  readonly #positions = new Map<string, Record<string, LogPosition>>()
  /** The ids of the nodes whose failure has been reported. */
  readonly #failed = new Set<string>()
  readonly #warnings: string[] = []
  readonly #startedMs: number

  constructor(
    private readonly request: LogSearchRequest,
    private readonly modules: ClientModules,
    private readonly signal: AbortSignal,
  ) {
    this.#startedMs = modules.clock.now()
  }

  /** Yields batches of items. The first one comes before any scan. @throws notFound `logsNotFound` instead of it */
  async *run(): AsyncGenerator<LogSearchItemJson[]> {
    const { store, clock } = this.modules
    const { request, signal } = this
    const close = (): void => {
      for (const client of this.#clients.values()) client.close()
    }
    signal.addEventListener('abort', close)
    const unsubscribe = store.onCommit(({ events }) => {
      for (const event of events)
        if (event.kind === 'node' && !mayAnswer(event.object)) this.#clients.get(event.object.id)?.close(nodeDown())
    })
    try {
      yield* this.#searchPast()
      for (let listedMs = this.#startedMs; request.follow && listedMs <= request.untilMs;) {
        await clock.sleep(FOLLOW_INTERVAL_MS, signal)
        listedMs = clock.now()
        const { selector, services } = resolveTarget(store.view(), request)
        for await (const items of this.#scan(await this.#list(this.#nodesRunning(services), selector, true), [], 0))
          yield [...this.#takeWarnings(), ...items]
      }
    } finally {
      unsubscribe()
      signal.removeEventListener('abort', close)
      close()
    }
  }

  async *#searchPast(): AsyncGenerator<LogSearchItemJson[]> {
    const view = this.modules.store.view()
    const { tail, sinceMs } = this.request
    const { selector, services } = resolveTarget(view, this.request)
    const holders = this.#isRetentionOn ? view.list('node').filter(supportsLogs) : []
    const nodes = new Map([...holders, ...this.#nodesRunning(services)].map((node) => [node.id, node]))
    const listings = await this.#list([...nodes.values()], selector, false)
    const all = [...listings.values()]
    const requireAnswer = (): void => {
      if (nodes.size > 0 && this.#failed.size === nodes.size)
        throw unavailable('noNodeAnswered', ['no node has answered', ...this.#warnings.slice(0, 3)].join('; '))
    }
    requireAnswer()
    if (services.length === 0 && selector.stack !== '*' && !all.some(({ isKnown }) => isKnown)) throw this.#notFound()
    for (const name of new Set(all.flatMap(({ unreadableTasks }) => unreadableTasks)))
      this.#warnings.push(`task ${name} was not searched: its log driver leaves no file on the node`)
    yield this.#takeWarnings()
    if (tail === 0) return
    const names = new Set(services.map(({ spec }) => spec?.annotations?.name))
    const deletions = (view.cluster()?.logDeletions ?? [])
      .filter(({ service, timeMs }) => names.has(service) && timeMs >= sinceMs)
      .map(({ service, timeMs }) => deletionGap(service, timeMs))
    const batches = this.#scan(listings, [...listedGaps(all), ...deletions].sort(compareByTime), tail ?? 0)
    for await (const items of tail === null ? batches : lastLines(batches, tail))
      yield [...this.#takeWarnings(), ...items]
    requireAnswer()
  }

  get #isRetentionOn(): boolean {
    return Boolean(this.modules.store.view().cluster()?.spec?.logRetentionSeconds)
  }

  /** The nodes that may have containers with wanted lines. */
  #nodesRunning(services: readonly Service[]): Node[] {
    const view = this.modules.store.view()
    if (this.request.gatewayNodes) return [...view.list('node')]
    const ids = new Set(services.flatMap(({ id }) => view.tasksOfService(id).map(({ nodeId }) => nodeId)))
    return [...ids].flatMap((id) => view.get('node', id) ?? [])
  }

  async #list(nodes: readonly Node[], selector: LogSelector, isFollowing: boolean): Promise<Listings> {
    const { store, clock } = this.modules
    const listings: Listings = new Map()
    const limiter = new Limiter(CONNECTS_MAX)
    const listNode = async (node: Node): Promise<void> => {
      if (this.signal.aborted) return
      const known = this.#clients.get(node.id)
      const client = known && !known.isClosed ? known : new NodeClient(node.id, this.modules)
      this.#clients.set(node.id, client)
      const positions = this.#positions.get(node.id)
      // Earlier lines of a node that was down have come from their copies.
      const sinceMs = Math.max(this.request.sinceMs, isFollowing && !positions ? this.#startedMs : 0)
      try {
        if (!supportsLogs(node)) throw unavailable('noLogs', 'the node keeps no logs')
        const { listing } = await client.call({
          deletions: deletionsOf(store.view(), clock.now()),
          list: {
            selector,
            sinceMs: sinceMs - TIME_MARGIN_MS,
            untilMs: this.request.untilMs + TIME_MARGIN_MS,
            policy: policyFor(store.view(), node.id),
            isFollowing,
            positions: positions ?? {},
          },
        })
        if (listing) listings.set(client, listing)
        this.#failed.delete(node.id)
      } catch (caught) {
        this.#onNodeFailure(client, ShoalError.from(caught))
      }
    }
    await Promise.all(nodes.map((node) => limiter.run(() => listNode(node))))
    if (!isFollowing) this.#savePositions(listings)
    return listings
  }

  #savePositions(listings: Listings): void {
    for (const [{ nodeId }, { positions }] of listings)
      if (!this.#failed.has(nodeId)) this.#positions.set(nodeId, positions)
  }

  /** Yields the listed lines, with the gaps between them. */
  async *#scan(listings: Listings, gaps: LogGapJson[], tail: number): AsyncGenerator<(LogLineJson | LogGapJson)[]> {
    const { pattern, withAttributes } = this.request
    const scan = new MergedScan(listings, { pattern, tail, onNodeFailure: this.#onNodeFailure.bind(this) })
    for await (const records of scan.records()) {
      const items: (LogLineJson | LogGapJson)[] = []
      for (const record of records) {
        const item = recordJson(record, withAttributes)
        while (gaps[0] && gaps[0].Time <= item.Time) items.push(gaps.shift()!)
        items.push(item)
      }
      yield items
    }
    this.#savePositions(listings)
    yield gaps
  }

  #onNodeFailure(client: NodeClient, { code, message }: ShoalError): void {
    client.close()
    const name = this.modules.store.view().get('node', client.nodeId)?.description?.hostname || client.nodeId
    const problem = `node ${name} was not searched: ${message}`
    if (code === 'tooManyScans') throw unavailable(code, problem)
    if (this.#failed.has(client.nodeId)) return
    this.#failed.add(client.nodeId)
    const hasCopies = this.#isRetentionOn && code !== 'oldNode'
    this.#warnings.push(hasCopies ? `${problem}. Its lines are shown as far as other nodes have copies` : problem)
  }

  #takeWarnings(): LogSearchItemJson[] {
    return this.#warnings.splice(0).map((Message) => ({ Type: 'warning', Message }))
  }

  #notFound(): ShoalError {
    const { references, stack, gatewayNodes } = this.request
    let what = stack === '' ? `service or task ${references.join(', ')}` : `stack ${stack}`
    if (gatewayNodes) what = `gateway ${gatewayNodes.join(', ')}`.trim()
    const kept = this.#isRetentionOn
      ? 'no node has kept lines of it'
      : 'no lines are kept without shoal swarm update --log-retention 7d'
    return notFound('logsNotFound', [`${what} not found, and ${kept}`, ...this.#warnings.slice(0, 3)].join('; '))
  }
}

/** Yields the last lines, with the gaps that may hide some of them. */
async function* lastLines(
  batches: AsyncIterable<(LogLineJson | LogGapJson)[]>,
  count: number,
): AsyncGenerator<(LogLineJson | LogGapJson)[]> {
  const lines: LogLineJson[] = []
  const gaps: LogGapJson[] = []
  for await (const items of batches) {
    for (const item of items)
      if (item.Type === 'line') lines.push(item)
      else gaps.push(item)
    lines.splice(0, Math.max(0, lines.length - count))
  }
  const startTime = lines.length < count ? '' : lines[0]!.Time
  const items = [...gaps.filter(({ Time }) => Time >= startTime), ...lines].sort(compareByTime)
  do yield items.splice(0, TAIL_BATCH_ITEMS)
  while (items.length > 0)
}
