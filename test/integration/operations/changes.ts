import type { Interval } from './observations.js'
import type { Observed } from './shared/driver.js'

/** The leader may carry out a request this long after its command has failed, in ms. */
export const LATE_START_MS = 15_000

/** Records which commands overlap. From outside, the effect of one is known only if no other has changed its objects. */
export class Changes {
  readonly #all: (Interval & { readonly objects: readonly string[] })[] = []

  constructor(private readonly now: () => number = Date.now) {}

  /** @param work runs a command, and reads its effect */
  async observe<T>(objects: readonly string[], work: () => Promise<T>): Promise<Observed<T>> {
    const own = { objects, beganMs: this.now(), endedMs: Infinity }
    this.#all.push(own)
    const result = await work().catch((e: Error) => {
      // A deploy that was superseded must not change the result of the later one.
      own.endedMs = e.message.includes('was superseded') ? own.beganMs : this.now() + LATE_START_MS
      throw e
    })
    own.endedMs = this.now()
    const others = this.#all.filter((other) => other !== own && other.endedMs > own.beganMs)
    return others.some((other) => other.objects.some((object) => objects.includes(object))) ? null : result
  }
}
