// A client cannot tell a hijacked connection that the daemon has closed from one whose process has ended.
import type { Duplex } from 'node:stream'

const INTERRUPTED = Symbol('interrupted')

/** To be called before the daemon closes a connection whose stream has not ended. */
export function reportInterruption(socket: Duplex, reason: string): void {
  socket.emit(INTERRUPTED, reason)
}

export function onInterruption(socket: Duplex, listener: (reason: string) => void): void {
  socket.once(INTERRUPTED, listener)
}
