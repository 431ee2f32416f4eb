// What a gateway's health check answers. Pure.
import type { GatewayHealth } from './contract.js'

/** The check fails after so many polls in a row. By then an election has ended, and the other gateways have reported. */
const POLLS_MIN = 4

/** Counts of the routes that have ready tasks. */
export interface RouteCounts {
  /** None of their tasks answers. */
  readonly unreachable: number
  /** A task answers, but their check fails. */
  readonly failing: number
  readonly serving: number
}

export interface HealthFacts extends RouteCounts {
  readonly hasManager: boolean
  /** From the last assignment. */
  readonly reachesFewerRoutes: boolean
}

/** Fails late, and recovers at once. */
export class HealthTracker {
  #recent: GatewayHealth[] = Array.from({ length: POLLS_MIN }, () => 'ok')

  /** To be called with each poll. */
  next(facts: HealthFacts): GatewayHealth {
    this.#recent = [...this.#recent.slice(1), healthOf(facts)]
    return (['ok', 'partial'] as const).find((health) => this.#recent.includes(health)) ?? 'unreachable'
  }
}

/**
 * Without a manager, a gateway cannot tell whether it is cut off or the last one left. So it gives up only if it serves
 * nothing.
 */
function healthOf({ hasManager, reachesFewerRoutes, unreachable, failing, serving }: HealthFacts): GatewayHealth {
  if (hasManager) return reachesFewerRoutes && unreachable > 0 ? 'unreachable' : 'ok'
  if (unreachable + failing === 0) return 'ok'
  return serving > 0 ? 'partial' : 'unreachable'
}
