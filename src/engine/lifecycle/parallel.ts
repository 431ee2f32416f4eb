/** How many containers are started or stopped concurrently at daemon start and shutdown. */
const PARALLEL = 16

/** Handles the items in order, this many at a time. */
export async function forEach<T>(
  items: readonly T[],
  fn: (item: T) => Promise<unknown>,
  parallel = PARALLEL,
): Promise<void> {
  const queue = [...items]
  const worker = async (): Promise<void> => {
    for (let item = queue.shift(); item !== undefined; item = queue.shift()) await fn(item)
  }
  await Promise.all(Array.from({ length: Math.min(parallel, items.length) }, worker))
}
