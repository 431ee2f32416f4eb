import type { AutoscalePolicy } from '../../common/rules/autoscale.js'
import { clampReplicas } from '../objects/index.js'
import { SCALE_UP_FACTOR, SCALE_UP_PERIOD_MS, SCALE_UP_REPLICAS, STABILIZATION_MS } from './options.js'

/** The replica count after all limits. */
export interface Limited {
  readonly replicas: number
  /** Why it is not the recommended one; "" if it is. */
  readonly limit: string
}

/** Limits how fast one service scales, from its recent recommendations. Times are in ms of the monotonic clock. */
export class ScalingWindow {
  /** Oldest and highest first: a recommendation is dropped when one that is at least as high follows it. */
  #recommendations: { readonly replicas: number; readonly atMs: number }[]
  #scaledUpMs = Number.NEGATIVE_INFINITY

  /** The current count is the first recommendation, so that a new leader does not scale down before a whole window. */
  constructor(replicas: number, nowMs: number) {
    this.#recommendations = [{ replicas, atMs: nowMs }]
  }

  /** Records the recommendation, and returns the count that the service should have now. */
  apply(
    { current, recommended }: { readonly current: number; readonly recommended: number },
    policy: AutoscalePolicy,
    nowMs: number,
  ): Limited {
    this.#recommendations = this.#recommendations
      .filter((r) => r.replicas > recommended && nowMs - r.atMs < STABILIZATION_MS)
      .concat({ replicas: recommended, atMs: nowMs })
    const wanted = clampReplicas(recommended, policy)
    if (wanted > current) {
      const canGrow = nowMs - this.#scaledUpMs >= SCALE_UP_PERIOD_MS
      const most = canGrow ? Math.max(current * SCALE_UP_FACTOR, current + SCALE_UP_REPLICAS) : current
      if (canGrow) this.#scaledUpMs = nowMs
      if (most < wanted) return { replicas: most, limit: 'limited by the scale-up rate' }
    }
    const highest = this.#recommendations[0]!
    if (wanted < current && highest.replicas > wanted) {
      const limit = `the highest recommendation of the last ${STABILIZATION_MS / 60_000} minutes is ${highest.replicas}`
      return { replicas: Math.min(current, highest.replicas), limit }
    }
    const bound = recommended > wanted ? `the maximum is ${policy.max}` : `the minimum is ${policy.min}`
    return { replicas: wanted, limit: wanted === recommended ? '' : bound }
  }
}
