/** A broken invariant of the core: a bug, or storage that lost acknowledged writes. It is fatal. */
export class CoreAssertionError extends Error {
  override readonly name = 'CoreAssertionError'
}

/** For conditions whose message costs nothing to build. Hot paths test the condition themselves, and call `fail`. */
export function assert(condition: unknown, message: string): asserts condition {
  if (!condition) fail(message)
}

/** Throws CoreAssertionError. */
export function fail(message: string): never {
  throw new CoreAssertionError(message)
}
