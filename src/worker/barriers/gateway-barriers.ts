import type { BarrierTarget } from '#proto'
import { type Clock, Emitter, newObjectId, type Timer } from '../../common/index.js'
import type {
  AnnouncedTarget,
  BarrierCall,
  BarrierReply,
  BarrierResult,
  BarrierTicket,
  BarrierTransport,
} from './contract.js'
import { CLOCK_MARGIN_MS, HEARTBEAT_MS, SILENCE_MS, TICK_MS } from './options.js'
import { decideResponse, fencedMs, isOutdated } from './rules.js'

export interface GatewayBarriersModules {
  readonly clock: Clock
  readonly transport: Pick<BarrierTransport, 'call'>
  /**
   * Tells the proxy that this daemon decides about the responses of these volumes now. Returns false if that has failed.
   * Without a call for `SILENCE_MS`, the proxy may release responses on its own.
   */
  readonly announce: (targets: readonly AnnouncedTarget[]) => boolean
}

/** A volume in one epoch. The fields for decisions are those of `TargetState`. */
interface State {
  target: BarrierTarget
  heardMs: number
  renewedMs: number
  isDisarmed: boolean
  isReliedOn: boolean
  /** As the standby's last reply has said. */
  hasLease: boolean
  term: string
  echo: string
  heartbeatMs: number
  /** The heartbeat and the question to the home, while they are unanswered. */
  readonly calls: Set<BarrierCall['type']>
}

/** A batch of responses that wait for one volume. */
interface Response extends BarrierTicket {
  readonly beganMs: number
  readonly count: number
  /** Gets the time after which a request must have arrived to pass. */
  readonly end: (limitMs: number) => void
  /** The state for which the standby has been asked, until it answers. */
  askedFor: State | null
}

const NEVER = Number.NEGATIVE_INFINITY

/** A gateway's part in barriers: it asks the standbys, sends them heartbeats, and decides when they do not answer. */
export class GatewayBarriers {
  /** Emitted for each response that has waited for an armed volume. */
  readonly ended = new Emitter<{ readonly name: string; readonly result: BarrierResult; readonly waitedMs: number }>()
  /** By volume id. */
  readonly #states = new Map<string, State>()
  readonly #responses = new Set<Response>()
  #wanted: readonly BarrierTarget[] = []
  #applied: readonly BarrierTarget[] = []
  #announcedMs = NEVER
  #timer: Timer | null = null
  #isStopped = false

  constructor(private readonly modules: GatewayBarriersModules) {}

  /** Sets the volumes that the managers have sent. */
  update(targets: readonly BarrierTarget[]): void {
    this.#wanted = targets
    this.#tick()
  }

  /** Sets the volumes that the proxy asks about. Only for these may the standby rely on this gateway. */
  setApplied(targets: readonly BarrierTarget[]): void {
    this.#applied = targets
  }

  /** The responses that wait get no answer. */
  stop(): void {
    this.#isStopped = true
    this.#timer?.cancel()
  }

  /**
   * Decides about `count` responses to writes, which have waited for `waitedMs` already. Resolves with how old their requests
   * may have been at this call, in ms: Infinity if all pass, and -Infinity if none does.
   */
  async wait(tickets: readonly BarrierTicket[], waitedMs = 0, count = 1): Promise<number> {
    const askedMs = this.modules.clock.monotonic()
    const waitFor = (ticket: BarrierTicket): Promise<number> =>
      new Promise((end) => {
        const response = { ...ticket, beganMs: askedMs - waitedMs, count, end, askedFor: null }
        this.#responses.add(response)
        this.#advance(response)
      })
    return askedMs - Math.max(...(await Promise.all(tickets.map(waitFor))))
  }

  #tick(): void {
    const { clock } = this.modules
    this.#timer?.cancel()
    if (this.#isStopped) return
    this.#updateStates()
    const armed = [...this.#states.values()].filter(({ target, isDisarmed }) => target.isArmed && !isDisarmed)
    const isAnnounced = this.#announce(armed)
    for (const state of armed) {
      if (isAnnounced) this.#sendHeartbeat(state)
      if (clock.monotonic() - state.heardMs > SILENCE_MS) this.#askHome(state)
    }
    this.#advanceAll()
    if ([...this.#states.values()].some(({ target }) => target.isArmed))
      this.#timer = clock.after(TICK_MS, () => this.#tick())
  }

  #updateStates(): void {
    const nowMs = this.modules.clock.monotonic()
    for (const id of this.#states.keys()) if (!this.#wanted.some((t) => t.volumeId === id)) this.#states.delete(id)
    for (const target of this.#wanted) {
      const known = this.#states.get(target.volumeId)
      if (known && isOutdated(target, known, nowMs)) continue
      if (known?.target.epoch === target.epoch && known.target.isArmed === target.isArmed) known.target = target
      else {
        const times = { heardMs: nowMs, renewedMs: NEVER, heartbeatMs: NEVER }
        // An earlier daemon may have sent heartbeats for a volume that is armed from the start.
        const flags = { isDisarmed: false, isReliedOn: known === undefined || known.target.epoch >= target.epoch }
        const heartbeat = { term: newObjectId(), echo: '', hasLease: false }
        this.#states.set(target.volumeId, { target, ...times, ...flags, ...heartbeat, calls: new Set() })
      }
    }
  }

  #announce(armed: readonly State[]): boolean {
    const { clock, announce } = this.modules
    const beganMs = clock.monotonic()
    if (!announce([...this.#states.values()].map(announcementOf))) return false
    if (clock.monotonic() - this.#announcedMs > SILENCE_MS - CLOCK_MARGIN_MS)
      for (const state of armed) state.term = newObjectId()
    this.#announcedMs = beganMs
    return true
  }

  #sendHeartbeat(state: State): void {
    const { clock } = this.modules
    const { target, term, echo } = state
    const applied = this.#applied.find(({ volumeId }) => volumeId === target.volumeId)
    // The proxy may not keep the responses of a new service yet.
    const isApplied = applied !== undefined && target.serviceIds.every((id) => applied.serviceIds.includes(id))
    if (state.calls.has('heartbeat') || clock.monotonic() - state.heartbeatMs < HEARTBEAT_MS - TICK_MS / 2) return
    state.heartbeatMs = clock.monotonic()
    const promise = isApplied ? { term, echo } : { term: '', echo: '' }
    void this.#call(state, { ...epochOf(target), type: 'heartbeat', ...promise, coversStreams: true }).then((reply) => {
      if (reply.type !== 'heartbeat') return
      state.heardMs = clock.monotonic()
      state.echo = reply.stamp
      state.isReliedOn = true
      state.hasLease = reply.hasLease === true
    })
  }

  #askHome(state: State): void {
    const { target, calls, heardMs, renewedMs } = state
    if (calls.has('renewal') || renewedMs > heardMs + SILENCE_MS) return
    const sentMs = this.modules.clock.monotonic()
    void this.#call(state, { ...epochOf(target), type: 'renewal', leaseId: target.leaseId }).then((reply) => {
      if (reply.type !== 'renewal') return
      state.renewedMs = sentMs - reply.ageMs
      if (state.renewedMs > state.heardMs + SILENCE_MS) this.#advanceAll()
    })
  }

  /** Never rejects. */
  async #call(state: State, call: BarrierCall): Promise<BarrierReply> {
    const { homeId, homeAddress, standbyId, standbyAddress } = state.target
    const peer =
      call.type === 'renewal'
        ? { nodeId: homeId, address: homeAddress }
        : { nodeId: standbyId, address: standbyAddress }
    state.calls.add(call.type)
    const reply = await this.modules.transport.call(peer, call).catch((): BarrierReply => ({ type: 'unknown' }))
    state.calls.delete(call.type)
    if (reply.type === 'disarmed' && !state.isDisarmed) {
      state.isDisarmed = true
      this.#advanceAll()
    }
    return reply
  }

  #advanceAll(): void {
    for (const response of this.#responses) this.#advance(response)
  }

  /** Ends the response's wait, or else makes sure that the standby has been asked. */
  #advance(response: Response): void {
    if (this.#isStopped) return
    const [state, nowMs] = [this.#states.get(response.volumeId), this.modules.clock.monotonic()]
    const result = decideResponse(response, state, nowMs)
    if (result) this.#end(response, result)
    if (result || !state || response.askedFor === state) return
    response.askedFor = state
    const call = { ...epochOf(state.target), type: 'barrier', waitedMs: nowMs - response.beganMs } as const
    void this.#call(state, call).then(({ type }) => {
      if (response.askedFor !== state) return
      // The next tick asks again.
      response.askedFor = null
      if (type === 'stored' || (type === 'waived' && !state.target.isFailingOver)) this.#end(response, type)
    })
  }

  #end(response: Response, result: BarrierResult): void {
    if (!this.#responses.delete(response)) return
    const state = this.#states.get(response.volumeId)
    if (state && (result === 'unreachable' || result === 'isolated')) state.term = newObjectId()
    if (state && (state.target.isArmed || response.askedFor)) {
      const waitedMs = this.modules.clock.monotonic() - response.beganMs
      for (let i = 0; i < response.count; i++) this.ended.emit({ name: state.target.name, result, waitedMs })
    }
    if (result === 'isolated') response.end(fencedMs(state!))
    else response.end(result === 'failed' ? Number.POSITIVE_INFINITY : NEVER)
  }
}

const announcementOf = ({ target, isDisarmed, isReliedOn, hasLease }: State): AnnouncedTarget => ({
  ...target,
  isArmed: target.isArmed && !isDisarmed,
  isWaivable: (hasLease || !isReliedOn) && !target.isFailingOver,
})

const epochOf = ({ volumeId, epoch, generation }: BarrierTarget) => ({ volumeId, epoch, generation })
