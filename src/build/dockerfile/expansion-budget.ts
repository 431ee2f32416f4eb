import { invalid } from '../../common/index.js'

/** The maximum size of an expanded build file, in characters. Typical files have a few thousand. */
export const EXPANDED_MAX = 16 * 1024 * 1024
/** How much an entry of a list or a map counts beside its text. */
const ENTRY_LENGTH = 16

/**
 * Limits the expansion of a build file. A few lines can ask for more than any memory (A=$A$A, forty times), so the
 * result is counted while it grows.
 */
export class ExpansionBudget {
  #remaining = EXPANDED_MAX

  /** @throws invalid `expansionTooLarge` */
  take(length: number): void {
    this.#remaining -= length
    if (this.#remaining < 0)
      throw invalid(
        'expansionTooLarge',
        `the build file exceeds ${EXPANDED_MAX} characters with its variables, ports and stages expanded`,
      )
  }

  /** Counts entries of lists and maps that are made or copied. */
  takeEntries(count: number): void {
    this.take(count * ENTRY_LENGTH)
  }
}
