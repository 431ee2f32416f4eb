import type * as grpc from '@grpc/grpc-js'
import { Empty, History, SegmentList } from '#proto'
import { type Clock, ShoalError, type Timer } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { type LeaderCallModules, LeaderCalls } from '../leader/index.js'
import { digestOf, type SegmentStore } from './segment-store.js'
import { startOf } from './tables.js'

/** How often a follower compares its segments with the leader's, in ms. */
const SYNC_MS = 2000
/** How long a reader waits for the leader before it gets this manager's own copy, in ms. */
const CATCH_UP_MS = 500
/** After how long an exchange that had no effect, as with a full disk or a wrong clock, is tried again, in ms. */
const RETRY_MS = 300_000

export interface ReplicatorModules extends LeaderCallModules {
  readonly history: SegmentStore
  readonly clock: Clock
  readonly logger: Logger
  readonly selfId: () => string
  /** On the leader: stores what it has yet to store. */
  readonly flush: () => Promise<void>
  /** On the leader: a follower had records that it lacked. */
  readonly onMerged: (name: string) => void
}

/** Anti-entropy: each follower exchanges with the leader the segments whose digests differ, and both merge them. */
export class Replicator {
  readonly #calls: LeaderCalls<typeof History>
  /** By segment name: the leader and both digests before the last exchange. */
  readonly #exchanged = new Map<string, string>()
  #timers: readonly Timer[] = []
  #syncing: Promise<void> | null = null
  #isStopped = false
  /** When a follower last had the same segments, in ms of the monotonic clock. */
  #sameMs = Number.NEGATIVE_INFINITY

  constructor(private readonly modules: ReplicatorModules) {
    const { history } = modules
    this.#calls = new LeaderCalls(modules, History, {
      ListSegments: async ({ digest }) => {
        await modules.flush()
        const digests = await history.digests()
        if (digest !== listDigest(digests))
          return { isSame: false, digests: Object.fromEntries(digests), nodeId: modules.selfId() }
        this.#sameMs = modules.clock.monotonic()
        return SegmentList.create({ isSame: true })
      },
      GetSegment: async ({ name }) => ({ records: await history.read(name) }),
      MergeSegment: async ({ name, segment }) => {
        if (await history.merge(name, segment?.records ?? [])) modules.onMerged(name)
        return Empty.create()
      },
    })
  }

  /** On the leader: whether a follower has everything but the last few seconds. */
  get isReplicated(): boolean {
    return this.modules.clock.monotonic() - this.#sameMs <= 3 * SYNC_MS
  }

  start(): void {
    if (this.#isStopped) return
    const { clock } = this.modules
    this.#timers = [clock.every(SYNC_MS, () => void this.#sync()), clock.every(RETRY_MS, () => this.#exchanged.clear())]
  }

  /** It does not wait for an exchange, which may wait for a leader. */
  stop(): void {
    this.#isStopped = true
    for (const timer of this.#timers) timer.cancel()
  }

  handlers(): grpc.UntypedServiceImplementation {
    return this.#calls.handlers()
  }

  /** Resolves when this manager has what the leader had at the call, or after a short time. */
  catchUp(): Promise<void> {
    if (this.modules.link.leading) return this.modules.flush()
    return new Promise((resolve) => {
      const timer = this.modules.clock.after(CATCH_UP_MS, resolve)
      void Promise.resolve(this.#syncing).then(async () => {
        await this.#sync()
        timer.cancel()
        resolve()
      })
    })
  }

  #sync(): Promise<void> {
    this.#syncing ??= this.#exchangeAll()
      .catch((e: unknown) =>
        this.modules.logger.debug('failed to replicate the history', { error: ShoalError.from(e).message }),
      )
      .finally(() => {
        this.#syncing = null
      })
    return this.#syncing
  }

  async #exchangeAll(): Promise<void> {
    const { history, link } = this.modules
    if (this.#isStopped) return
    await history.maintain()
    if (link.leading) return
    const ours = await history.digests()
    const { isSame, digests: theirs, nodeId } = await this.#calls.read('ListSegments', { digest: listDigest(ours) })
    if (isSame) return this.#exchanged.clear()
    for (const name of [...new Set([...ours.keys(), ...Object.keys(theirs)])].sort((a, b) => startOf(b) - startOf(a))) {
      const state = `${nodeId} ${ours.get(name)} ${theirs[name]}`
      if (this.#isStopped || ours.get(name) === theirs[name] || this.#exchanged.get(name) === state) continue
      await history.merge(name, (await this.#calls.read('GetSegment', { name, segment: null })).records)
      // A merge is idempotent, so it can be repeated at the next leader as a read is.
      if (ours.has(name) && ours.get(name) !== theirs[name])
        await this.#calls.read('MergeSegment', { name, segment: { records: await history.read(name) } })
      this.#exchanged.set(name, state)
    }
  }
}

const listDigest = (digests: ReadonlyMap<string, string>): string => digestOf([...digests].map(String).sort().join())
