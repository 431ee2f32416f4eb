import {
  type HistoryRecord,
  KeptLog,
  type LogCall,
  type LogDeletion,
  LogListRequest,
  type LogReply,
  LogRetention,
  LogSelector,
  type Node,
} from '#proto'
import type { LogDeletionJson, LogSearchItemJson } from '../../common/api/log-search.js'
import { conflict, Limiter, notFound } from '../../common/index.js'
import { LOG_RETENTION_SECONDS_MAX } from '../../common/rules/log-retention.js'
import type { ApiModules, FeatureApi, Loop } from '../feature/index.js'
import { LOGS } from '../history/index.js'
import { LeaderCalls } from '../leader/index.js'
import { hostnameOf } from '../objects/index.js'
import { NodeClient } from './node-client.js'
import { CONNECTS_MAX, DELETIONS_MAX } from './options.js'
import { deletionsOf, policyFor, supportsLogs } from './policy.js'
import { RetentionLoop } from './retention-loop.js'
import { LogSearch, type LogSearchRequest } from './search.js'

/** Searches and deletes kept logs, on any manager. */
export class LogRetentionControl implements FeatureApi {
  readonly #calls: LeaderCalls<typeof LogRetention>

  constructor(private readonly modules: ApiModules) {
    const implementation = { Delete: (request: LogDeletion) => this.#recordDeletion(request).then(() => ({})) }
    this.#calls = new LeaderCalls(modules, LogRetention, implementation)
  }

  handlers(): ReturnType<FeatureApi['handlers']> {
    return this.#calls.handlers()
  }

  startLoop(): Loop {
    return new RetentionLoop(this.modules)
  }

  /** See `LogSearch.run`. */
  async *search(request: LogSearchRequest, signal: AbortSignal): AsyncGenerator<LogSearchItemJson[]> {
    // A replica that lags could miss a deletion.
    await this.modules.readBarrier()
    yield* new LogSearch(request, this.modules, signal).run()
  }

  /** Deletes the kept lines of all services that have or had this name. @throws notFound `logsNotFound` */
  async delete(reference: string): Promise<LogDeletionJson> {
    const { store, clock, readBarrier } = this.modules
    await readBarrier()
    const existing = store.view().get('service', reference) ?? store.view().byName('service', reference)
    const service = existing?.spec?.annotations?.name ?? reference
    if (!existing) await this.#requireKeptLines(service)
    await this.#calls.call('Delete', { service, timeMs: 0 })
    await readBarrier()
    const replies = await this.#callNodes(() => ({ deletions: deletionsOf(store.view(), clock.now()) }))
    const pending = [...replies].flatMap(([node, reply]) => (reply ? [] : hostnameOf(node)))
    return { Service: service, PendingNodes: pending.sort() }
  }

  /** Refuses a name that certainly has no lines, so that a misspelling is not reported as a deletion. */
  async #requireKeptLines(service: string): Promise<void> {
    const view = this.modules.store.view()
    if (view.cluster()?.logDeletions.some((deletion) => deletion.service === service)) return
    if ((await this.#timelineLogs(service)).length > 0) return
    const selector = LogSelector.create({ serviceName: service })
    const replies = await this.#callNodes((id) => ({
      list: LogListRequest.create({ selector, policy: policyFor(view, id) }),
    }))
    if ([...replies.values()].some((reply) => !reply || reply.listing?.isKnown)) return
    throw notFound('logsNotFound', `service ${service} not found, and no node has kept lines under that name`)
  }

  /** Makes one call to each node. The reply is null if it has failed. */
  async #callNodes(callFor: (nodeId: string) => Partial<LogCall>): Promise<Map<Node, LogReply | null>> {
    const limiter = new Limiter(CONNECTS_MAX)
    const call = async (node: Node): Promise<[Node, LogReply | null]> => {
      const client = new NodeClient(node.id, this.modules)
      const reply = await client.call(callFor(node.id)).catch(() => null)
      client.close()
      return [node, reply]
    }
    const nodes = this.modules.store.view().list('node').filter(supportsLogs)
    return new Map(await Promise.all(nodes.map((node) => limiter.run(() => call(node)))))
  }

  /** On the leader: stores the deletion for nodes that are down, and empties the timeline's lines of failed tasks. */
  async #recordDeletion({ service }: LogDeletion): Promise<void> {
    const { store, clock, history } = this.modules
    await store.update((tx) => {
      const cluster = tx.cluster()!
      const previous = cluster.logDeletions.find((deletion) => deletion.service === service)
      const expiredMs = clock.now() - LOG_RETENTION_SECONDS_MAX * 1000
      const others = cluster.logDeletions.filter((deletion) => deletion !== previous && deletion.timeMs > expiredMs)
      if (others.length >= DELETIONS_MAX)
        throw conflict(
          'tooManyDeletions',
          `the logs of ${DELETIONS_MAX} services were deleted within a year, which is the limit: shorten --log-retention instead`,
        )
      const timeMs = Math.max(Math.ceil(clock.now()), (previous?.timeMs ?? 0) + 1)
      tx.update('cluster', { ...cluster, logDeletions: [...others, { service, timeMs }] })
    })
    for (const { segment, records } of await this.#timelineLogs(service))
      await history.merge(
        segment,
        records.map((record) => ({
          ...record,
          version: record.version + 1,
          data: KeptLog.encode({ ...KeptLog.decode(record.data), lines: [] }),
        })),
      )
  }

  /** The history's records with the last lines of a service's failed tasks. */
  async #timelineLogs(service: string): Promise<{ segment: string; records: HistoryRecord[] }[]> {
    const { history } = this.modules
    const found = []
    for (const segment of await history.names(LOGS)) {
      const records = (await history.read(segment)).filter(
        ({ data }) => KeptLog.decode(data).taskName.replace(/\.[^.]*$/, '') === service,
      )
      if (records.length > 0) found.push({ segment, records })
    }
    return found
  }
}
