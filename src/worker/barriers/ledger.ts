// A standby's evidence that it has every acknowledged write (docs/internals/barriers.md, "Rules"). Pure.
import { BarrierReport } from '#proto'
import { LEASE_MS } from '../../common/rules/volume-failover.js'
import {
  CLOCK_MARGIN_MS,
  LASTING_MS,
  LASTING_WAIVER_MS,
  RETRY_PAUSE_FACTOR,
  SILENCE_MS,
  SILENT_GATEWAY_MS,
  UNATTENDED_WAIT_MAX_MS,
  WAIVE_AFTER_MS,
  WAIVER_MS,
  WAIVER_RESET_MS,
} from './options.js'

interface Gateway {
  readonly term: string
  /** When the first heartbeat of this term arrived. All that the gateway released on its own was written before. */
  readonly sinceMs: number
  /** When the standby sent the last reply that the gateway has confirmed. */
  readonly heardMs: number
  /** Whether it keeps the ends of streams, and late responses. */
  readonly coversStreams: boolean
}

type Heartbeat = Pick<Gateway, 'term' | 'coversStreams'> & { readonly echo: string }

const NEVER = Number.NEGATIVE_INFINITY

/** The waivers and heartbeats of one epoch. It is only in memory, so a restart loses the evidence. Times are monotonic, in ms. */
export class BarrierLedger {
  readonly #gateways = new Map<string, Gateway>()
  /** When the last waiver ended. */
  #waivedMs: number
  #waiver: { readonly beganMs: number; readonly retryMs: number } | null = null
  /** The number of waivers, and the duration of those that have ended, since the last long pause. */
  #waivers = 0
  #waivedForMs = 0
  #lastWaiverMs = 0

  /** `id` is unique, so that the stamps of another ledger do not count. */
  constructor(
    private readonly id: string,
    readonly gatewayIds: readonly string[],
    private readonly createdMs: number,
  ) {
    this.#waivedMs = createdMs
  }

  /** Whether all barriers are waived at once. */
  get isWaived(): boolean {
    return this.#waiver !== null
  }

  /** Records a heartbeat, and returns the stamp for its reply. */
  heartbeat(gatewayId: string, { term, echo, coversStreams }: Heartbeat, nowMs: number): string {
    const [id, time] = echo.split(' ')
    const heardMs = id === this.id && Number(time) <= nowMs ? Number(time) : NEVER
    const last = this.#gateways.get(gatewayId)
    const sinceMs = last?.term === term ? last.sinceMs : nowMs
    this.#gateways.set(gatewayId, { term, sinceMs, heardMs, coversStreams })
    return `${this.id} ${nowMs}`
  }

  /** Begins a waiver. */
  waive(nowMs: number): void {
    if (this.#waiver) return
    if (nowMs - this.#waivedMs > WAIVER_RESET_MS) this.#waivers = this.#waivedForMs = 0
    this.#waiver = { beganMs: nowMs, retryMs: nowMs + Math.min(WAIVER_MS.max, WAIVER_MS.min * 2 ** this.#waivers++) }
  }

  /** Ends a waiver if it is due, and the snapshot that has just been stored was quick enough for a barrier. */
  snapshotStored(requestedMs: number, nowMs: number): void {
    if (!this.#waiver || requestedMs < this.#waiver.retryMs) return
    const durationMs = nowMs - requestedMs
    if (durationMs > WAIVE_AFTER_MS) {
      this.#waiver = { ...this.#waiver, retryMs: nowMs + Math.min(WAIVER_MS.max, RETRY_PAUSE_FACTOR * durationMs) }
      return
    }
    this.#lastWaiverMs = nowMs - this.#waiver.beganMs
    this.#waivedForMs += this.#lastWaiverMs
    this.#waivedMs = nowMs
    this.#waiver = null
  }

  /** Whether a new snapshot could end the waiver, or complete the evidence. */
  needsSnapshot(snapshotMs: number, nowMs: number): boolean {
    return this.#waiver ? nowMs >= this.#waiver.retryMs : !this.#isComplete(snapshotMs)
  }

  /** Rule 6: whether the snapshot has every write that was acknowledged, if the lease has expired after this grant. */
  isLossless({ homeId, grantedMs, snapshotMs }: { homeId: string; grantedMs: number; snapshotMs: number }): boolean {
    // The home's gateway releases nothing without a later grant. Elsewhere, HAProxy does so once its daemon is silent.
    const ofHomeMs = grantedMs - SILENCE_MS + CLOCK_MARGIN_MS
    const ofOthersMs = grantedMs + LEASE_MS + UNATTENDED_WAIT_MAX_MS - SILENCE_MS
    const isHeard = (id: string): boolean => this.#heardMs(id) > (id === homeId ? ofHomeMs : ofOthersMs)
    return this.#hasAllWrites(snapshotMs) && this.gatewayIds.every(isHeard)
  }

  /** Says whether a failure of the home would lose no acknowledged write now. */
  report(snapshotMs: number, nowMs: number): BarrierReport {
    const silentFor = (ms: number): string[] =>
      this.gatewayIds.filter((id) => nowMs - Math.max(this.#heardMs(id), this.createdMs) > ms)
    const isHeard = this.gatewayIds.every((id) => nowMs - this.#heardMs(id) <= SILENT_GATEWAY_MS)
    const isRecent = this.isWaived || nowMs - this.#waivedMs <= WAIVER_RESET_MS
    return BarrierReport.create({
      isReady: isHeard && this.#hasAllWrites(snapshotMs),
      isWaived: this.isWaived,
      isWaiverLasting: isRecent && this.#waivedForMs + nowMs - (this.#waiver?.beganMs ?? nowMs) >= LASTING_WAIVER_MS,
      lastWaiverMs: Math.round(this.#lastWaiverMs),
      silentGatewayIds: silentFor(SILENT_GATEWAY_MS),
      isSilenceLasting: silentFor(LASTING_MS).length > 0,
    })
  }

  #hasAllWrites(snapshotMs: number): boolean {
    const isCovered = [...this.#gateways.values()].every(({ coversStreams }) => coversStreams)
    return isCovered && !this.isWaived && this.#isComplete(snapshotMs)
  }

  /** Whether the snapshot was requested after all releases without a barrier that are known. */
  #isComplete(snapshotMs: number): boolean {
    return snapshotMs > this.#waivedMs && [...this.#gateways.values()].every(({ sinceMs }) => snapshotMs > sinceMs)
  }

  #heardMs(gatewayId: string): number {
    return this.#gateways.get(gatewayId)?.heardMs ?? NEVER
  }
}
