import { Incident } from '#proto'
import { type Clock, ShoalError } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { clusterMs } from '../objects/index.js'
import type { ReplicatedStore, Transaction } from '../store/index.js'
import type { ClusterStatus } from './contract.js'
import { POWER_FAILURE_KEY } from './power-failure.js'
import { COMMITS_FAILING } from './swarm-rules.js'

/** The age at which an incident is stored, and the least time between two writes, in ms. Most starts take less. */
const WRITE_INTERVAL_MS = 4000
const INCIDENTS_PER_WRITE_MAX = 20
/** What exceeds these is known only to the managers that have observed it. */
const INCIDENTS_MAX = 200
const MEMBERS_MAX = 200
/** A manager that has run for less than this, in ms, may be restarting again and again. */
const RECENT_START_MS = 60_000

export interface IncidentWriterModules {
  readonly store: Pick<ReplicatedStore, 'view' | 'now' | 'batch' | 'storeTime'>
  readonly isLeader: () => boolean
  readonly clock: Clock
  readonly logger: Logger
}

/** Stores the incidents that have changed, while this manager leads. Nothing waits for that. */
export class IncidentWriter {
  readonly #startedMs: number
  /** In ms of the monotonic clock. */
  #notBeforeMs = 0

  constructor(private readonly modules: IncidentWriterModules) {
    this.#startedMs = modules.clock.monotonic()
  }

  /** To be called with each evaluation. */
  observe({ incidents }: ClusterStatus): void {
    const { store, clock, isLeader } = this.modules
    if (!incidents || !isLeader() || clock.monotonic() < this.#notBeforeMs) return
    const wanted = toStore(incidents, clusterMs(store.now()))
    const writes = this.#writes(wanted).slice(0, INCIDENTS_PER_WRITE_MAX)
    if (writes.length > 0) void this.#write(writes)
    // A restart of all managers sets the cluster time back to the last commit, and with it the ages of the problems.
    else if (wanted.some(({ ended }) => !ended) && clock.monotonic() - this.#startedMs < RECENT_START_MS)
      store.storeTime(WRITE_INTERVAL_MS).catch((e: unknown) => this.#failed(e))
  }

  #writes(wanted: readonly Incident[]): ((tx: Transaction) => void)[] {
    const view = this.modules.store.view()
    const ids = new Set(wanted.map(({ id }) => id))
    const versionOf = ({ id }: Incident): number => view.get('incident', id)?.meta?.version?.index ?? 0
    const removed = view.list('incident').filter(({ id }) => !ids.has(id))
    // Those that change all the time must not keep the others waiting.
    const changed = wanted
      .filter((i) => !isSame(i, view.get('incident', i.id)))
      .sort((a, b) => versionOf(a) - versionOf(b))
    return [
      ...removed.map(
        ({ id }) =>
          (tx: Transaction) =>
            tx.remove('incident', id),
      ),
      ...changed.map((incident) => (tx: Transaction) => {
        const stored = tx.get('incident', incident.id)
        if (stored) tx.update('incident', { ...incident, meta: stored.meta })
        else tx.create('incident', incident)
      }),
    ]
  }

  async #write(writes: readonly ((tx: Transaction) => void)[]): Promise<void> {
    const { store, clock } = this.modules
    this.#notBeforeMs = Infinity
    const error = (await store.batch(writes)).find(Boolean)
    if (error) this.#failed(error)
    this.#notBeforeMs = clock.monotonic() + WRITE_INTERVAL_MS
  }

  /** A later evaluation tries again. */
  #failed(e: unknown): void {
    const { kind, message: error } = ShoalError.from(e)
    this.modules.logger[kind === 'unavailable' ? 'debug' : 'warn']('failed to store incidents', { error })
  }
}

const toStore = (incidents: readonly Incident[], nowMs: number): Incident[] =>
  incidents
    .filter(({ key }) => !key.startsWith(`${COMMITS_FAILING}/`))
    .filter(
      ({ key, ended, outages, members }) =>
        ended ||
        key === POWER_FAILURE_KEY ||
        outages.length > 1 ||
        members.some((m) => (m.ended ? clusterMs(m.ended) : nowMs) - firstMs(m) >= WRITE_INTERVAL_MS),
    )
    .sort((a, b) => Number(a.ended !== null) - Number(b.ended !== null) || clusterMs(a.started) - clusterMs(b.started))
    .slice(0, INCIDENTS_MAX)
    .map((i) => ({ ...i, members: i.members.slice(0, MEMBERS_MAX), outages: i.outages.slice(0, MEMBERS_MAX) }))

const firstMs = ({ observedMs, shortageSinceMs }: Incident['members'][number]): number =>
  Math.min(observedMs, shortageSinceMs || observedMs)

const isSame = (incident: Incident, stored: Incident | null): boolean =>
  stored !== null && Buffer.compare(Incident.encode(incident), Incident.encode({ ...stored, meta: null })) === 0
