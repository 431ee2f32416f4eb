import { type SpareImagesRequest, SpareImagesResponse } from '#proto'
import { type Clock, runInSlices } from '../../common/index.js'
import type { Store } from '../store/index.js'
import { SPARE_PLAN_TTL_MS, SPARE_POLL_MS, SPARE_POLL_MS_PER_NODE, SPARE_REFERENCES_MAX } from './options.js'
import { imagesOfServices } from './service-images.js'
import { needsImage } from './source-selector.js'
import { planSpareImages, type SparePlan } from './spare-plan.js'

interface CurrentPlan extends SparePlan {
  /** The images that services name, or would be rolled back to. */
  readonly retained: ReadonlySet<string>
}

/** Answers on the leader which spare copies a node has to keep. It stores nothing, since the plan follows from the state. */
export class SpareAssignments {
  /** The references that each node has declined in its last request, by node id. */
  readonly #declined = new Map<string, ReadonlySet<string>>()
  #pending: { readonly plan: Promise<CurrentPlan>; readonly beganMs: number } | null = null
  #last: CurrentPlan | null = null

  constructor(private readonly modules: { readonly store: Store; readonly clock: Clock }) {}

  /** Whether the node has been told to keep a spare copy of the image. */
  isAssigned(nodeId: string, reference: string): boolean {
    return this.#last?.spares.get(reference) === nodeId
  }

  async answer({ nodeId, held, declined }: SpareImagesRequest): Promise<SpareImagesResponse> {
    if (declined.length > 0) this.#declined.set(nodeId, new Set(declined.slice(0, SPARE_REFERENCES_MAX)))
    else this.#declined.delete(nodeId)
    const { spares, holders, inUse, retained } = await this.#plan()
    const view = this.modules.store.view()
    const unneeded = held.slice(0, SPARE_REFERENCES_MAX).filter((reference) => !needsImage(view, nodeId, reference))
    const runsElsewhere = (reference: string): boolean =>
      holders.get(reference)?.some((id) => id !== nodeId && !view.get('node', id)?.status?.unresponsive) ?? false
    return SpareImagesResponse.create({
      wanted: [...spares].flatMap(([reference, id]) => (id === nodeId ? reference : [])),
      obsolete: unneeded.filter((reference) => !inUse.has(reference) && !retained.has(reference)),
      // While its service is down, a spare copy may be the last one.
      removable: unneeded.filter((reference) => !inUse.has(reference) || runsElsewhere(reference)),
      intervalMs: Math.max(SPARE_POLL_MS, view.list('node').length * SPARE_POLL_MS_PER_NODE),
    })
  }

  /** Returns a recent plan. The requests of all nodes share it. */
  #plan(): Promise<CurrentPlan> {
    const beganMs = this.modules.clock.monotonic()
    if (!this.#pending || beganMs - this.#pending.beganMs >= SPARE_PLAN_TTL_MS)
      this.#pending = { plan: this.#makePlan(), beganMs }
    return this.#pending.plan
  }

  async #makePlan(): Promise<CurrentPlan> {
    const { store, clock } = this.modules
    const view = store.view()
    for (const id of this.#declined.keys()) if (!view.get('node', id)) this.#declined.delete(id)
    const hasDeclined = (nodeId: string, reference: string): boolean => !!this.#declined.get(nodeId)?.has(reference)
    const plan = await runInSlices(planSpareImages(view, hasDeclined), { clock })
    this.#last = { ...plan, retained: new Set(imagesOfServices(view)) }
    return this.#last
  }
}
