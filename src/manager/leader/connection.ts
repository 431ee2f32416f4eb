import type * as grpc from '@grpc/grpc-js'
import { connected, type DialGrpc, dialGrpc, type TlsIdentity, writeError } from '../../common/grpc/index.js'
import { type Clock, Emitter, isKind, ShoalError, unavailable } from '../../common/index.js'
import type { RaftNode } from '../../raft/index.js'
import { noLeader } from '../objects/index.js'

/**
 * How long a call waits for a leader, in ms, before it fails with Docker's message. If there was none for so long
 * already, it fails at once.
 */
export const NO_LEADER_MS = 10_000
/** How often to poll for the leader, in ms, apart from Raft's own events. */
const POLL_INTERVAL_MS = 100
/** The connect timeout, in ms, before the next poll. */
const CONNECT_MS = 2000

/**
 * Routes calls from this manager to the leader: locally, or over a connection. Only calls that certainly had no effect
 * (`notLeader`, or no connection) are retried, until `NO_LEADER_MS` have passed.
 */
export class LeaderConnection {
  #client: { readonly address: string; readonly client: grpc.Client } | null = null
  /** The writes of each client that are in flight, or whose outcome is unknown. */
  readonly #unansweredWrites = new WeakMap<grpc.Client, number>()
  readonly #changed = new Emitter<void>()
  readonly #stops: (() => void)[]
  #leading = false
  /** Whether a leader is known now. */
  #known = false
  /** When a leader was last known, in ms of the monotonic clock. */
  #leaderSeenAt: number
  #closed = false

  constructor(
    private readonly raft: Pick<RaftNode, 'leaderAddress' | 'onStatus' | 'status'>,
    private readonly identity: () => TlsIdentity,
    private readonly clock: Clock,
    /** A node's host name, for error messages. */
    private readonly hostnameOf: (nodeId: string) => string | undefined = () => undefined,
    private readonly dial: DialGrpc = dialGrpc,
    private readonly hasAutolock: () => boolean = () => false,
  ) {
    this.#leaderSeenAt = clock.monotonic()
    this.#stops = [
      raft.onStatus((status) => {
        if (this.#known || status.leader !== 0) this.#leaderSeenAt = clock.monotonic()
        this.#known = status.leader !== 0
        this.#changed.emit()
      }),
    ]
  }

  /** Sets whether the leader's components run here and may be called. */
  setLeading(leading: boolean): void {
    this.#leading = leading
    this.#changed.emit()
  }

  get leading(): boolean {
    return this.#leading
  }

  onChange(listener: () => void): () => void {
    return this.#changed.on(listener)
  }

  /** Uses a new connection from now on: the certificate was renewed, or the leader does not answer. */
  reconnect(): void {
    this.#drop()
  }

  /** The connection to the leader; null if this manager leads, or if no leader is known. */
  connection(): grpc.Client | null {
    if (this.#closed || this.#leading || this.raft.status().leading) return null
    const address = this.raft.leaderAddress()
    if (address === null) return null
    if (this.#client?.address !== address) {
      this.#drop()
      const resetsOnClose = (): boolean => (this.#unansweredWrites.get(client) ?? 0) > 0
      const client = this.dial({ address, identity: this.identity(), resetsOnClose })
      this.#client = { address, client }
    }
    return this.#client.client
  }

  /**
   * For calls that change nothing. If leadership moves while one is in flight, it is abandoned (its signal fires) and
   * repeated at the next leader. Otherwise a host that was switched off would hold it until the connection notices.
   */
  read<T>(local: () => Promise<T>, remote: (client: grpc.Client, signal: AbortSignal) => Promise<T>): Promise<T> {
    return this.#route(local, async (client) => {
      const gone = new AbortController()
      const off = this.#changed.on(() => {
        if (this.#movedFrom(client)) gone.abort()
      })
      try {
        return await remote(client, gone.signal)
      } catch (e) {
        if (gone.signal.aborted && !this.#closed) throw unavailable('notLeader', 'the leader has changed')
        throw e
      } finally {
        off()
      }
    })
  }

  /** For calls that may change something. @throws unavailable `outcomeUnknown`, naming the leader, if they may have */
  call<T>(local: () => Promise<T>, remote: (client: grpc.Client) => Promise<T>): Promise<T> {
    const write = async (run: () => Promise<T>): Promise<T> => {
      // By the time of an error, another manager may lead.
      const leader = this.#leaderName()
      try {
        return await run()
      } catch (e) {
        if (e instanceof ShoalError && e.code === 'outcomeUnknown')
          throw unavailable(e.code, `${leader}: ${e.message}`, e.fields, { cause: e })
        throw writeError(e, leader)
      }
    }
    return this.#route(
      () => write(local),
      (client) => this.#countUnanswered(client, () => write(() => remote(client))),
    )
  }

  async #countUnanswered<T>(client: grpc.Client, write: () => Promise<T>): Promise<T> {
    const add = (n: number): unknown =>
      this.#unansweredWrites.set(client, (this.#unansweredWrites.get(client) ?? 0) + n)
    add(1)
    try {
      const result = await write()
      add(-1)
      return result
    } catch (e) {
      if (ShoalError.from(e).code !== 'outcomeUnknown') add(-1)
      throw e
    }
  }

  #leaderName(): string {
    const address = this.raft.leaderAddress()
    if (address === null) return 'the leader'
    const member = this.raft.status().members.find((m) => m.address === address)
    const hostname = member && this.hostnameOf(member.nodeId)
    return hostname ? `the leader ${hostname} (${address})` : `the leader ${address}`
  }

  async #route<T>(local: () => Promise<T>, remote: (client: grpc.Client) => Promise<T>): Promise<T> {
    const deadlineMs = this.clock.monotonic() + NO_LEADER_MS
    for (;;) {
      const now = this.clock.monotonic()
      const left = (this.#known ? deadlineMs : Math.min(deadlineMs, this.#leaderSeenAt + NO_LEADER_MS)) - now
      if (left <= 0 || this.#closed) throw this.#noLeader()
      try {
        if (this.#leading) return await local()
        const client = this.connection()
        if (client && (await this.#connects(client, Math.min(left, CONNECT_MS)))) return await remote(client)
      } catch (e) {
        // The connection was closed with this link.
        if (this.#closed && isKind(e, 'cancelled')) throw unavailable('stopping', 'this manager is shutting down')
        const code = isKind(e, 'unavailable') ? (e as ShoalError).code : ''
        if (code === 'noLeader') throw this.#noLeader()
        if (code !== 'notLeader') throw e
      }
      await this.#nextChange(POLL_INTERVAL_MS)
    }
  }

  #noLeader(): ShoalError {
    const { raftId, members } = this.raft.status()
    return noLeader(
      members.map((m) => ({ ...m, own: raftId })),
      this.hasAutolock(),
    )
  }

  /** Whether the connection succeeds. False as soon as the leader changes, so that a dead leader blocks no caller. */
  async #connects(client: grpc.Client, ms: number): Promise<boolean> {
    let off = (): void => {}
    const moved = new Promise<boolean>((resolve) => {
      off = this.#changed.on(() => {
        if (this.#movedFrom(client)) resolve(false)
      })
    })
    try {
      return await Promise.race([connected(client, ms), moved])
    } finally {
      off()
    }
  }

  #movedFrom(client: grpc.Client): boolean {
    return this.#closed || this.connection() !== client
  }

  #nextChange(ms: number): Promise<void> {
    return new Promise((resolve) => {
      const done = (): void => {
        timer.cancel()
        off()
        resolve()
      }
      const timer = this.clock.after(ms, done)
      const off = this.#changed.on(done)
    })
  }

  #drop(): void {
    const old = this.#client
    this.#client = null
    // Calls in flight may still be answered.
    old?.client.close()
  }

  close(): void {
    this.#closed = true
    for (const stop of this.#stops) stop()
    this.#drop()
    this.#changed.emit()
  }
}
