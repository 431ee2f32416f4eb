import { setImmediate, setTimeout } from 'node:timers/promises'

/** So long it looks at each turn of the event loop: what is only some turns away comes at once. */
const QUICK_MS = 5
const PAUSE_MS = 5
/** The pause grows to a fifth of the time waited so far, and at most to this. */
const LONG_PAUSE_MS = 50

/**
 * Looks again until the condition holds, and returns what it gave: for what nobody announces. Half of the time at most goes
 * into looking. A deadline makes a hang a failure that says what was missing.
 */
export async function until<T>(
  what: string,
  condition: () => T | Promise<T>,
  deadlineMs = 60_000,
): Promise<NonNullable<T>> {
  const begun = performance.now()
  for (;;) {
    const look = performance.now()
    const value = await condition()
    if (value) return value
    const now = performance.now()
    if (now - begun > deadlineMs) throw new Error(`waited ${deadlineMs} ms in vain until ${what}`)
    const pauseMs = Math.max(PAUSE_MS, now - look, Math.min((now - begun) / 5, LONG_PAUSE_MS))
    await (now - begun < QUICK_MS ? setImmediate() : setTimeout(pauseMs))
  }
}
