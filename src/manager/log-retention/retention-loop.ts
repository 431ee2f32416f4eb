import { NodeRole } from '#proto'
import { Limiter, type Timer } from '../../common/index.js'
import type { Loop } from '../feature/index.js'
import type { Commit } from '../store/index.js'
import { type ClientModules, NodeClient, nodeDown } from './node-client.js'
import { CONNECTS_MAX, RECONNECT_MS } from './options.js'
import { deletionsOf, hasUsedRetention, mayAnswer, policyFor, supportsLogs } from './policy.js'
import { Replicator } from './replicator.js'

/** How long changes of the store are collected before policies are sent, in ms. */
const UPDATE_DELAY_MS = 100
/** How long a node has to answer after a manager has failed, in ms. Its tunnel may have passed through that one. */
const RELAY_CHECK_MS = 2_000
/** The longest pause between attempts to connect to a node, in ms. */
const RECONNECT_MAX_MS = 60_000

interface Connection {
  client: NodeClient
  /** The policy and deletions that were last sent, as JSON. Empty before the first. */
  sent: string
}

/** On the leader: keeps a connection to each node, sends it its policy, and passes its reports to the replicator. */
export class RetentionLoop implements Loop {
  readonly #connections = new Map<string, Connection>()
  readonly #replicator: Replicator
  readonly #connects = new Limiter(CONNECTS_MAX)
  /** The ids of the nodes whose policy may have changed. */
  readonly #changed = new Set<string>()
  readonly #unsubscribe: () => void
  #timer: Timer | null = null
  #isStopped = false

  constructor(private readonly modules: ClientModules) {
    this.#replicator = new Replicator(modules)
    this.#unsubscribe = modules.store.onCommit((commit) => this.#onCommit(commit))
    this.#onCommit({ reset: true, events: [] })
  }

  stop(): void {
    this.#isStopped = true
    this.#unsubscribe()
    this.#timer?.cancel()
    this.#replicator.stop()
    for (const { client } of this.#connections.values()) client.close()
  }

  #onCommit({ reset, events }: Pick<Commit, 'reset' | 'events'>): void {
    const view = this.modules.store.view()
    if (!hasUsedRetention(view)) return
    if (reset || events.some(({ kind }) => kind === 'cluster'))
      for (const { id } of view.list('node')) this.#changed.add(id)
    for (const event of events) {
      if (event.kind === 'task' && event.object.nodeId !== event.old?.nodeId) this.#changed.add(event.object.nodeId)
      if (event.kind === 'service' && event.object.spec !== event.old?.spec)
        for (const { nodeId } of view.tasksOfService(event.object.id)) this.#changed.add(nodeId)
      if (event.kind !== 'node') continue
      this.#changed.add(event.object.id)
      if (event.object.role === NodeRole.MANAGER && mayAnswer(event.old) && !mayAnswer(event.object))
        for (const { client, sent } of this.#connections.values()) if (sent !== '') client.ping(RELAY_CHECK_MS)
    }
    if (this.#changed.size > 0) this.#timer ??= this.modules.clock.after(UPDATE_DELAY_MS, () => this.#update())
  }

  #update(): void {
    this.#timer = null
    const managers = this.modules.store
      .view()
      .list('node')
      .filter(({ role }) => role === NodeRole.MANAGER)
    this.#replicator.setManagers(managers.filter(mayAnswer).map(({ id }) => id))
    for (const nodeId of this.#changed) {
      const connection = this.#connections.get(nodeId)
      if (!this.#isWanted(nodeId)) connection?.client.close(nodeDown())
      else if (!connection) void this.#serve(nodeId)
      else if (connection.sent !== '') {
        const { client } = connection
        this.#configure(connection).catch(() => client.close())
      }
    }
    this.#changed.clear()
  }

  #isWanted(nodeId: string): boolean {
    const node = this.modules.store.view().get('node', nodeId)
    return !this.#isStopped && node !== null && mayAnswer(node) && supportsLogs(node)
  }

  async #configure(connection: Connection): Promise<void> {
    const { store, clock } = this.modules
    const configure = policyFor(store.view(), connection.client.nodeId)
    const deletions = deletionsOf(store.view(), clock.now())
    const text = JSON.stringify([configure, deletions.deletions])
    if (text === connection.sent) return
    connection.sent = text
    await connection.client.call({ configure, deletions })
  }

  /** Stays connected to a node for as long as it is healthy. */
  async #serve(nodeId: string): Promise<void> {
    const { clock, logger } = this.modules
    for (let failures = 0; this.#isWanted(nodeId); failures++) {
      const client = new NodeClient(nodeId, this.modules)
      const connection = { client, sent: '' }
      this.#connections.set(nodeId, connection)
      try {
        await this.#connects.run(() => this.#configure(connection))
        failures = 0
        for (;;) this.#replicator.report(client, (await client.call({ watch: {} })).segments)
      } catch (caught) {
        logger.debug("lost the connection to a node's logs", { nodeId, error: String(caught) })
      }
      client.close()
      this.#replicator.remove(nodeId)
      if (!this.#isWanted(nodeId)) break
      await new Promise<void>((resolve) =>
        clock.after(Math.min(RECONNECT_MAX_MS, RECONNECT_MS * 2 ** failures), resolve),
      )
    }
    this.#connections.delete(nodeId)
  }
}
