import { writeSync } from 'node:fs'

/** The exit status for an internal error (EX_SOFTWARE in sysexits.h). */
export const EXIT_SOFTWARE = 70

/**
 * Runs a program whose work is a promise. Node ends a process with status 0 and without a message when nothing can wake
 * it any more, even if an `await` still waits. With this function the process reports that and has another status.
 */
export async function runToEnd<T>(program: string, work: () => Promise<T>): Promise<T> {
  const report = (): void => {
    process.exitCode = EXIT_SOFTWARE
    writeSync(2, `${program}: exited before finishing: the event loop drained while a promise was still pending\n`)
  }
  process.once('beforeExit', report)
  try {
    return await work()
  } finally {
    process.off('beforeExit', report)
  }
}

/** Keeps the event loop alive until an explicit exit, whatever the process waits for. Daemons need this. */
export function keepProcessAlive(): void {
  setInterval(() => {}, 2 ** 30)
}
