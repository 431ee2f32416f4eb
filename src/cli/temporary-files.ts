// Files that are written beside their destination, and renamed when they are complete.
import { randomBytes } from 'node:crypto'
import { rmSync } from 'node:fs'

const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const
const pending = new Set<Buffer>()

/**
 * Returns an unused name in the directory of `path`, which no other user can guess. The file is removed by
 * `removeTemporary`, or when the command ends.
 */
export function temporaryBeside(path: string | Buffer): Buffer {
  const bytes = Buffer.from(path)
  const name = `.shoal-${randomBytes(6).toString('hex')}.tmp`
  const temporary = Buffer.concat([bytes.subarray(0, bytes.lastIndexOf('/') + 1), Buffer.from(name)])
  if (!process.listeners('exit').includes(removeAll)) addHandlers()
  pending.add(temporary)
  return temporary
}

/** Also to be called after the rename. */
export function removeTemporary(temporary: Buffer): void {
  try {
    rmSync(temporary)
  } catch {
    // It was renamed or never created, or the error of the write says more.
  }
  pending.delete(temporary)
}

/** They stay, since a signal that arrives just before its handler is removed would be lost. */
function addHandlers(): void {
  process.on('exit', removeAll)
  for (const signal of SIGNALS) process.prependListener(signal, onSignal)
}

function removeAll(): void {
  for (const temporary of pending) removeTemporary(temporary)
}

function onSignal(signal: NodeJS.Signals): void {
  // A command with a handler of its own decides when to exit.
  if (process.listenerCount(signal) > 1) return
  removeAll()
  process.off(signal, onSignal)
  process.kill(process.pid, signal)
}
