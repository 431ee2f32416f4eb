import type { Clock } from '../../common/clock.js'
import { elapsedText, SILENCE_MAX_MS } from '../polling.js'

/** Runs work that prints a line when a step begins, and adds a line for each minute in which it prints none. */
export async function withHeartbeat(
  clock: Clock,
  print: (line: string) => void,
  work: (print: (line: string) => void) => Promise<void>,
): Promise<void> {
  const start = (sinceMs = clock.monotonic()) =>
    clock.every(SILENCE_MAX_MS, () => print(`  still in progress after ${elapsedText(clock.monotonic() - sinceMs)}`))
  let timer = start()
  try {
    await work((line) => {
      timer.cancel()
      timer = start()
      print(line)
    })
  } finally {
    timer.cancel()
  }
}
