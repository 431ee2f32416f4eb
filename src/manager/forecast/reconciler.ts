import type { Service, SurvivalRisk } from '#proto'
import type { Forecast, Reason } from '../../common/api/forecast.js'
import { runInSlices, ShoalError, type Timer } from '../../common/index.js'
import { listOf } from '../../common/list-of.js'
import { printable } from '../../common/printable.js'
import type { LoopModules } from '../feature/index.js'
import { equal, isUpdating } from '../objects/index.js'
import { serviceName } from '../placement/placement-labels.js'
import type { Commit, Kind } from '../store/index.js'
import type { MeasuredMemory } from '../usage/index.js'
import { type Baseline, readBaseline } from './baseline.js'
import { forecastFailures } from './forecast.js'
import type { ForecastControl } from './forecast-control.js'
import type { ImageLocations } from './image-reasons.js'
import { mustSurvive } from './problems.js'

/** How long changes are collected before a forecast, in ms. */
const DELAY_MS = 5_000
/**
 * The multiple of the last forecast's duration that a large cluster waits before the next, which bounds the CPU share.
 */
const DELAY_FACTOR = 20
/** How long a risk has to last, or to be gone, until that is stored, in ms. */
const CONFIRM_MS = 20_000
/** The same while any service is being updated, since its tasks may take room twice. */
const CONFIRM_IN_UPDATE_MS = 10 * 60_000
/**
 * The interval between checks of the images, in ms. No commit shows that a node or a registry has got or lost an image.
 */
const IMAGE_POLL_MS = 60_000
/** The interval between checks of the tasks' memory, in ms. No commit shows how much they use. */
const MEMORY_POLL_MS = 5 * 60_000
const TEXT_CHARS_MAX = 1000
const KINDS: readonly Kind[] = ['node', 'service', 'task', 'volume', 'network', 'cluster']

type Risk = Pick<SurvivalRisk, 'cause' | 'remedy'>

/** Stores on the leader whether each service with shoal.survive=host would. It makes no forecast while nothing changes. */
export class SurvivalReconciler {
  readonly #abort = new AbortController()
  #unsubscribe = (): void => {}
  /** The ids of the services with the label or a stored risk. */
  readonly #watched = new Set<string>()
  /** The risks in the last forecast, by service name. */
  #risks = new Map<string, Risk | 'unknown'>()
  /** The time since which each service's risk has differed from the stored one, by id, in ms of the monotonic clock. */
  #differing = new Map<string, number>()
  #isOutdated = false
  #delayMs = DELAY_MS
  /** The timer of the next pass. It stays set until that pass has ended. */
  #timer: Timer | null = null
  #imageTimer: Timer | null = null
  #memoryTimer: Timer | null = null

  constructor(
    private readonly modules: LoopModules,
    private readonly control: Pick<ForecastControl, 'locateImages' | 'measuredMemory'>,
  ) {}

  start(): void {
    this.#unsubscribe = this.modules.store.onCommit((commit) => this.#onCommit(commit))
    this.#onCommit({ reset: true, events: [] })
  }

  /** Stops the reconciler without waiting for the nodes' answers about images. No write begins afterwards. */
  stop(): void {
    this.#abort.abort()
    this.#unsubscribe()
    this.#timer?.cancel()
    this.#memoryTimer?.cancel()
    this.#imageTimer?.cancel()
  }

  #onCommit({ reset, events }: Pick<Commit, 'reset' | 'events'>): void {
    const watch = (service: Service): void => {
      if (mustSurvive(service) || service.survivalRisk) this.#watched.add(service.id)
    }
    if (reset) this.modules.store.view().list('service').forEach(watch)
    for (const { kind, object } of events) if (kind === 'service') watch(object)
    if (this.#watched.size > 0 && (reset || events.some(({ kind }) => KINDS.includes(kind)))) this.#invalidate()
  }

  #invalidate(): void {
    this.#isOutdated = true
    this.#schedule()
  }

  #schedule(): void {
    if (!this.#abort.signal.aborted) this.#timer ??= this.modules.clock.after(this.#delayMs, () => void this.#pass())
  }

  async #pass(): Promise<void> {
    try {
      if (this.#isOutdated) await this.#forecast()
      await this.#store()
    } catch (e) {
      this.#isOutdated = true
      if (!this.#abort.signal.aborted)
        this.modules.logger.warn('failed to update forecast, retrying', { error: ShoalError.from(e).message })
    }
    this.#timer = null
    if (this.#isOutdated || this.#differing.size > 0) this.#schedule()
  }

  async #forecast(): Promise<void> {
    const { store, clock } = this.modules
    const { signal } = this.#abort
    this.#isOutdated = false
    const memory = await this.control.measuredMemory()
    this.#pollMemory(memory)
    const baseline = await runInSlices(readBaseline(store.view(), store.now(), mustSurvive, memory), { clock, signal })
    const images = await this.control.locateImages(baseline, [], signal)
    const beganMs = clock.monotonic()
    this.#risks = risksOf(await runInSlices(forecastFailures(baseline, images), { clock, signal }))
    this.#delayMs = Math.max(DELAY_MS, DELAY_FACTOR * (clock.monotonic() - beganMs))
    this.#pollImages(baseline, images)
  }

  #pollMemory(known: MeasuredMemory): void {
    this.#memoryTimer?.cancel()
    if (this.#watched.size === 0 || this.#abort.signal.aborted) return
    this.#memoryTimer = this.modules.clock.after(MEMORY_POLL_MS, async () => {
      const memory = await this.control.measuredMemory().catch(() => null)
      if (memory && equal([...memory], [...known])) this.#pollMemory(known)
      else this.#invalidate()
    })
  }

  #pollImages(baseline: Baseline, known: ImageLocations): void {
    const { signal } = this.#abort
    this.#imageTimer?.cancel()
    this.#imageTimer = null
    if (known.size === 0 || signal.aborted) return
    const holders = (images: ImageLocations): string[][] =>
      [...known.keys()].map((reference) => [
        ...(images.get(reference) ?? []).map(({ nodeId, answer }) => `${nodeId} ${answer?.isPublished}`).sort(),
        String(!!images.registryErrors?.get(reference)),
      ])
    const timer = this.modules.clock.after(IMAGE_POLL_MS, async () => {
      // The next forecast logs an error that lasts.
      const images = await this.control.locateImages(baseline, [], signal).catch(() => null)
      if (this.#imageTimer !== timer) return
      if (images && equal(holders(images), holders(known))) this.#pollImages(baseline, known)
      else this.#invalidate()
    })
    this.#imageTimer = timer
  }

  async #store(): Promise<void> {
    const { store, clock } = this.modules
    const view = store.view()
    const confirmMs = view.list('service').some(isUpdating) ? CONFIRM_IN_UPDATE_MS : CONFIRM_MS
    const differing = new Map<string, number>()
    for (const id of [...this.#watched]) {
      const service = view.get('service', id)
      if (!service || !mustSurvive(service)) {
        if (service?.survivalRisk) await this.#write(id, null)
        else this.#watched.delete(id)
        continue
      }
      const risk = this.#risks.get(serviceName(service))
      if (risk === 'unknown' || isUpdating(service) || risk?.cause === service.survivalRisk?.cause) continue
      const sinceMs = this.#differing.get(id) ?? clock.monotonic()
      if (clock.monotonic() - sinceMs < confirmMs) differing.set(id, sinceMs)
      else await this.#write(id, risk ?? null)
    }
    this.#differing = differing
  }

  #write(id: string, risk: Risk | null): Promise<void> {
    this.#abort.signal.throwIfAborted()
    return this.modules.store.update((tx) => {
      const service = tx.get('service', id)
      const survivalRisk = risk && { ...risk, since: service?.survivalRisk?.since ?? tx.now }
      if (service) tx.update('service', { ...service, survivalRisk }, { keepsUpdatedAt: true })
    })
  }
}

/** A service that is not serving has a problem of its own, and its risk has not ended because of that. */
function risksOf({ Failures }: Forecast): Map<string, Risk | 'unknown'> {
  const risks = new Map<string, Risk | 'unknown'>()
  const failing = new Map<string, { readonly hosts: string[]; readonly reason: Reason }>()
  for (const { Nodes, Stacks } of Failures)
    for (const { Name, Outcome, Reasons } of Stacks.flatMap((stack) => stack.Services)) {
      if (Outcome === 'not serving') risks.set(Name, 'unknown')
      if (Outcome !== 'needs an operator') continue
      failing.getOrInsertComputed(Name, () => ({ hosts: [], reason: Reasons[0]! })).hosts.push(Nodes[0]!.Hostname)
    }
  for (const [name, { hosts, reason }] of failing)
    risks.set(name, {
      cause: printable(
        `would not survive the failure of ${hosts.length > 1 ? 'one of ' : ''}${listOf(hosts)}: ${reason.Cause}`,
        TEXT_CHARS_MAX,
      ),
      remedy: printable(`${reason.Remedy}; \`shoal node what-if\` has all reasons`, TEXT_CHARS_MAX),
    })
  return risks
}
