import { invalid, isKind, isMilliseconds, parseNonNegativeDuration, ShoalError } from '../common/index.js'
import { someOf } from '../common/list-of.js'
import type { EngineEvent } from '../engine/index.js'
import { type Filters, timestamp } from './query.js'

/**
 * The time up to which a prune removes objects, in ms since 1970, from the filter `until`; without it there is no
 * limit.
 */
export function pruneUntil(filters: Filters, nowMs: number): number {
  const v = filters.values('until')
  if (v.length === 0) return Number.POSITIVE_INFINITY
  if (v.length > 1) throw invalid('badFilter', 'more than one until filter specified')
  if (isMilliseconds(v[0]!))
    throw invalid('badFilter', `filter until=${v[0]}: give seconds since 1970, not milliseconds`)
  const ago = parseNonNegativeDuration(v[0]!)
  return ago !== null ? nowMs - ago / 1e6 : timestamp({ until: v[0] }, 'until', nowMs)!
}

/** Null if the object was removed or came into use since it was listed. The prune skips it. */
export const unlessGoneOrInUse = <T>(removal: Promise<T>): Promise<T | null> =>
  removal.catch((caught: unknown) => {
    if (isKind(caught, 'notFound') || isKind(caught, 'conflict')) return null
    throw caught
  })

/** How many objects an error names. */
const NAMED_MAX = 20

/** The removals of one prune. An object that cannot be removed does not keep the others from being removed. */
export class Removals {
  readonly removed: string[] = []
  readonly #failures: { readonly name: string; readonly error: ShoalError }[] = []

  /** Null if the object is skipped, or its removal fails. */
  async attempt<T>(name: string, remove: () => Promise<T>): Promise<T | null> {
    try {
      const result = await unlessGoneOrInUse(remove())
      if (result !== null) this.removed.push(name)
      return result
    } catch (caught) {
      this.#failures.push({ name, error: ShoalError.from(caught) })
      return null
    }
  }

  /** The Engine API has no response for a partial result, so the error says what was removed. */
  throwIfFailed(): void {
    const cause = this.#failures[0]?.error
    if (!cause) return
    const failures = this.#failures.map(({ name, error }) => `${name}: ${error.message}`)
    const message = `the prune has failed for ${someOf(failures, NAMED_MAX, '; ')}; it has removed ${someOf(this.removed, NAMED_MAX, ', ') || 'nothing else'}`
    throw new ShoalError(cause.kind, 'pruneIncomplete', message, {}, { cause })
  }
}

/** The event at the end of a prune, with the number of bytes that it has freed, which may be 0. */
export const pruneEvent = (
  type: 'builder' | 'container' | 'image' | 'network' | 'volume',
  reclaimedBytes: number,
): Omit<EngineEvent, 'timeMs'> => ({
  type,
  action: 'prune',
  actorId: '',
  attributes: { reclaimed: String(reclaimedBytes) },
  scope: 'local',
})
