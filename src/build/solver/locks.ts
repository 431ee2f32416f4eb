import { type KeyedMutex, unlessAborted } from '../../common/index.js'

/** Waits for the lock of a key until the signal aborts. Work that has begun is always finished. */
export async function withLock<T>(
  locks: KeyedMutex,
  key: string,
  signal: AbortSignal,
  fn: () => Promise<T>,
): Promise<T> {
  const { promise: begun, resolve: begin } = Promise.withResolvers<void>()
  const done = locks.run(key, async () => {
    signal.throwIfAborted()
    begin()
    return fn()
  })
  await unlessAborted(Promise.race([begun, done]), signal)
  return done
}

/**
 * Takes the locks of all keys and resolves with a function that releases them. Everybody takes them in the same order,
 * so that no deadlock is possible.
 */
export async function lockAll(locks: KeyedMutex, keys: readonly string[], signal: AbortSignal): Promise<() => void> {
  const unlocks: (() => void)[] = []
  const unlockAll = (): void => {
    for (const end of unlocks.splice(0)) end()
  }
  try {
    for (const key of [...new Set(keys)].sort())
      unlocks.push(
        await new Promise<() => void>((resolve, reject) => {
          withLock(locks, key, signal, () => new Promise<void>((end) => resolve(end))).catch(reject)
        }),
      )
    return unlockAll
  } catch (caught) {
    unlockAll()
    throw caught
  }
}
