import { LogCall, LogReply, TunnelEndpoint } from '#proto'
import { FrameStream, FrameType } from '../../common/frame-stream.js'
import { ShoalError, unavailable, unlessAborted } from '../../common/index.js'
import type { ApiModules } from '../feature/index.js'
import { CALL_TIMEOUT_MS, CONNECT_TIMEOUT_MS, RECONNECT_MS } from './options.js'
import { mayAnswer } from './policy.js'

export type ClientModules = Pick<ApiModules, 'store' | 'clock' | 'logger' | 'openTunnel'>

/** The error for a node that the cluster has no heartbeats from. */
export const nodeDown = (): ShoalError => unavailable('nodeDown', 'it is down or unreachable')

/** A connection to the logs of one node (proto/logs.proto). It is opened by the first call, and never again. */
export class NodeClient {
  readonly #closed = new AbortController()
  readonly #pending = new Map<number, (result: LogReply | ShoalError) => void>()
  #connection: Promise<FrameStream> | null = null
  #lastId = 0

  constructor(
    readonly nodeId: string,
    private readonly modules: ClientModules,
  ) {}

  get isClosed(): boolean {
    return this.#closed.signal.aborted
  }

  /** Any call but `watch` closes the connection if it times out. @throws unavailable, with the code of the node's error */
  async call(call: Partial<LogCall>, timeoutMs: number = CALL_TIMEOUT_MS): Promise<LogReply> {
    const expire = (): void => this.close(unavailable('nodeSilent', `it did not answer within ${timeoutMs / 1000} s`))
    const timer = call.watch ? null : this.modules.clock.after(timeoutMs, expire)
    const id = ++this.#lastId
    try {
      this.#connection ??= unlessAborted(this.#connect(), this.#closed.signal)
      const frames = await this.#connection
      this.#closed.signal.throwIfAborted()
      const result = await new Promise<LogReply | ShoalError>((resolve) => {
        this.#pending.set(id, resolve)
        // The time is set last, since connecting may have taken seconds.
        const deletions = call.deletions ? { ...call.deletions, nowMs: this.modules.clock.now() } : null
        frames.send(FrameType.request, LogCall.encode(LogCall.create({ ...call, deletions, id })))
      })
      if (result instanceof ShoalError) throw result
      if (result.error !== '') throw unavailable(result.errorCode, result.error)
      return result
    } finally {
      timer?.cancel()
      this.#pending.delete(id)
    }
  }

  /** Closes the connection unless the node answers in time. */
  ping(timeoutMs: number): void {
    this.call({}, timeoutMs).catch(() => this.close())
  }

  close(reason: ShoalError = unavailable('connectionLost', 'the connection was lost')): void {
    this.#closed.abort(reason)
    for (const resolve of this.#pending.values()) resolve(reason)
  }

  async #connect(): Promise<FrameStream> {
    const { store, clock, openTunnel } = this.modules
    const deadlineMs = clock.monotonic() + CONNECT_TIMEOUT_MS
    for (;;) {
      const node = store.view().get('node', this.nodeId)
      if (this.isClosed || !node || !mayAnswer(node)) throw nodeDown()
      try {
        const tunnel = await openTunnel(this.nodeId, TunnelEndpoint.ENDPOINT_LOGS)
        const frames = new FrameStream(tunnel, { clock, side: 'logManager', signal: this.#closed.signal })
        void this.#receive(frames)
        return frames
      } catch (caught) {
        if (clock.monotonic() >= deadlineMs || ShoalError.from(caught).code === 'oldNode') throw caught
      }
      await clock.sleep(RECONNECT_MS, this.#closed.signal)
    }
  }

  async #receive(frames: FrameStream): Promise<void> {
    try {
      for await (const { payload } of frames.untilEnd()) {
        const reply = LogReply.decode(payload)
        this.#pending.get(reply.id)?.(reply)
      }
    } catch {
      // Pending calls fail below, as they do at a regular end.
    }
    this.close()
  }
}
