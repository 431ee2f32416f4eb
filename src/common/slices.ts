import type { Clock } from './clock.js'

/**
 * Work whose duration grows with the cluster. It yields after each step of some microseconds, such as one task, so that
 * `runInSlices` can return to the event loop, on which Raft's heartbeats depend. What it reads has to stay valid in
 * between, as a view of the store does.
 */
export type Steps<T = void> = Generator<void, T, void>

/** The most steps in one slice. On a simulated clock, only this ends a slice. */
export const SLICE_STEPS = 10_000
/** The longest slice, in ms, while the process has little else to do. */
export const SLICE_MS = 5
/**
 * Otherwise a slice may take as long as everything else has since the last one, up to this time, in ms. A busy manager
 * would else give a hundredth of its time to work that has to keep up with its commits.
 */
export const SLICE_MAX_MS = 100
/** How many steps are made between two readings of the clock. Shorter work is never interrupted. */
const STEPS_PER_CHECK = 100

/** Runs one slice, and returns whether the work has ended. */
type Slice = (budgetMs: number) => boolean

/** Work that waits for its next slice. */
const queues = new WeakMap<Clock, Slice[]>()

/**
 * Runs the first slice at once, unless `isDeferred`. Further slices wait in one round-robin queue for all work on this
 * clock, so an iteration of the event loop runs one of them, however many there are. An abort is noticed before the
 * next slice.
 */
export function runInSlices<T>(
  steps: Steps<T>,
  options: { readonly clock: Clock; readonly signal?: AbortSignal; readonly isDeferred?: boolean },
): Promise<T> {
  const { clock, signal } = options
  return new Promise((resolve, reject) => {
    const slice: Slice = (budgetMs) => {
      try {
        signal?.throwIfAborted()
        const endMs = clock.monotonic() + budgetMs
        for (let count = 1; count <= SLICE_STEPS; count++) {
          const step = steps.next()
          if (step.done) {
            resolve(step.value)
            return true
          }
          if (count % STEPS_PER_CHECK === 0 && clock.monotonic() >= endMs) break
        }
        return false
      } catch (error) {
        reject(error)
        return true
      }
    }
    if (options.isDeferred || !slice(SLICE_MS)) enqueue(clock, slice)
  })
}

function enqueue(clock: Clock, slice: Slice): void {
  const waiting = queues.get(clock)
  if (waiting !== undefined) {
    waiting.push(slice)
    return
  }
  const queue = [slice]
  queues.set(clock, queue)
  let pausedMs = clock.monotonic()
  const runNext = (): void => {
    const next = queue.shift()!
    if (!next(Math.max(SLICE_MS, Math.min(SLICE_MAX_MS, clock.monotonic() - pausedMs)))) queue.push(next)
    pausedMs = clock.monotonic()
    // The timer is set after the slice. One that is due already would run before any I/O is handled.
    if (queue.length > 0) clock.after(0, runNext)
    else queues.delete(clock)
  }
  clock.after(0, runNext)
}

/** Runs all steps without a break, for work that is known to be small. */
export function runAtOnce<T>(steps: Steps<T>): T {
  for (;;) {
    const step = steps.next()
    if (step.done) return step.value
  }
}

/** `forEach`, with one step for each item. */
export function* forEachInSteps<T>(items: Iterable<T>, visit: (item: T) => void): Steps {
  for (const item of items) {
    visit(item)
    yield
  }
}

/** `map`, with one step for each item. */
export function* mapInSteps<T, R>(items: Iterable<T>, convert: (item: T) => R): Steps<R[]> {
  const results: R[] = []
  for (const item of items) {
    results.push(convert(item))
    yield
  }
  return results
}

/** `filter`, with one step for each item. */
export function* filterInSteps<T>(items: Iterable<T>, test: (item: T) => boolean): Steps<T[]> {
  const results: T[] = []
  for (const item of items) {
    if (test(item)) results.push(item)
    yield
  }
  return results
}

/** `some`, with one step for each item. */
export function* someInSteps<T>(items: Iterable<T>, test: (item: T) => boolean): Steps<boolean> {
  for (const item of items) {
    if (test(item)) return true
    yield
  }
  return false
}
